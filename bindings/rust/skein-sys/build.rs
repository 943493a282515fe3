// SPDX-License-Identifier: Apache-2.0
//! Finds the Skein library with pkg-config, and tells cargo how to link it.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The number grows in a release that changes the layout of a struct.
const SONAME: &str = "libskein-cluster.so.2";

fn variable(name: &str) -> Option<String> {
    println!("cargo::rerun-if-env-changed={name}");
    env::var(name).ok()
}

fn pkg_config(arguments: &[&str]) -> Result<String, String> {
    let program = variable("PKG_CONFIG").unwrap_or_else(|| "pkg-config".into());
    let output = Command::new(&program).args(arguments).output();
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().into());
    }
    // It escapes for a shell, even each byte of a letter outside ASCII. `words` needs only spaces.
    let mut text = output.stdout.clone();
    let mut following = output.stdout.iter().skip(1);
    text.retain(|&byte| following.next() == Some(&b' ') || byte != b'\\');
    Ok(String::from_utf8_lossy(&text).trim().into())
}

/// Splits at spaces, except those that pkg-config has escaped.
fn words(text: &str) -> Vec<String> {
    let text = text.replace("\\ ", "\0");
    let words = text.split_whitespace();
    words.map(|word| word.replace('\0', " ")).collect()
}

/// Asks rustc, because cargo does not report the feature where it is a target's default, as with musl.
fn check_target() -> Result<(), String> {
    let get = |name| env::var(name).unwrap_or_default();
    let flags = get("CARGO_ENCODED_RUSTFLAGS");
    let output = Command::new(get("RUSTC"))
        .args(["--print", "cfg", "--target", &get("TARGET")])
        .args(flags.split_terminator('\x1f'))
        .output()
        .map_err(|error| format!("cannot run rustc: {error}"))?;
    if !String::from_utf8_lossy(&output.stdout).contains("\"crt-static\"") {
        return Ok(());
    }
    Err(
        "A fully static program would crash at its start, because Skein calls shared libraries\n\
         such as GnuTLS. Build with `-C target-feature=-crt-static`. To run the program on other\n\
         machines, ship it with Skein's archive, as docs/library/rust.md describes."
            .into(),
    )
}

/// Returns the folder of a library that the bindings fit.
fn find_library() -> Result<PathBuf, String> {
    for name in ["PATH", "LIBDIR", "SYSROOT_DIR"] {
        variable(&format!("PKG_CONFIG_{name}"));
    }
    let version = pkg_config(&["--modversion", "skein-cluster"])?;
    let folder = pkg_config(&["--variable=libdir", "skein-cluster"])?.replace("\\ ", " ");
    let series = |text: &str| {
        let mut numbers = text.split('.').map(|number| number.parse::<u32>().ok());
        (numbers.next().flatten(), numbers.next().flatten())
    };
    let (found, own) = (series(&version), series(VERSION));
    if found.0 != own.0 || found.1 < own.1 {
        return Err(format!("{folder} has the incompatible version {version}"));
    }
    let link = Path::new(&folder).join("libskein-cluster.so");
    if let Ok(target) = fs::read_link(&link) {
        println!("cargo::rerun-if-changed={}", link.display());
        if link.canonicalize().ok() != link.with_file_name(SONAME).canonicalize().ok() {
            let target = target.display();
            return Err(format!(
                "{folder} has the incompatible version {version}: {target} instead of {SONAME}"
            ));
        }
    }
    Ok(folder.into())
}

/// `cargo run` and `cargo test` show the loader only folders within the target directory.
fn show_to_cargo(folder: &Path) -> Result<(), String> {
    let link = Path::new(&env::var_os("OUT_DIR").unwrap_or_default()).join("lib");
    let _ = fs::remove_file(&link);
    std::os::unix::fs::symlink(folder, &link)
        .map_err(|error| format!("cannot create {}: {error}", link.display()))?;
    println!("cargo::rustc-link-search=native={}", link.display());
    Ok(())
}

fn link() -> Result<(), String> {
    check_target()?;
    let folder = find_library().map_err(|why| {
        format!(
            "The Skein library {VERSION}, or a compatible later one, was not found:\n\n{why}\n\n\
             Install pkg-config and the release's package libskein-dev, unpack the release's archive,\n\
             or run `make install` in Skein's source tree. For an archive or a PREFIX in DIR, set\n\
             PKG_CONFIG_PATH to the folder that this prints: find DIR -name pkgconfig"
        )
    })?;
    let mut flags = words(&pkg_config(&["--libs", "skein-cluster"])?);

    // A library outside the loader's folders needs a run path, which cargo does not pass on from
    // a dependency. A program that contains the library needs none.
    let needs_path = flags.iter().any(|flag| flag.contains("-rpath"));
    let static_library = folder.join("libskein-cluster.a");
    let is_static = match variable("SKEIN_STATIC") {
        Some(value) => value != "0",
        None => needs_path && static_library.exists(),
    };
    if is_static && !static_library.exists() {
        let folder = folder.display();
        return Err(format!(
            "{folder} has no static libraries; unset SKEIN_STATIC"
        ));
    }
    if is_static {
        let mut arguments = vec!["--static", "--libs", "skein-cluster"];
        if pkg_config(&["--exists", "skein-lmdb"]).is_ok() {
            arguments.insert(2, "skein-lmdb");
        }
        flags = words(&pkg_config(&arguments)?);
        println!("cargo::rerun-if-changed={}", static_library.display());
    } else if needs_path {
        show_to_cargo(&folder)?;
    }
    if env::var_os("CARGO_FEATURE_SIM").is_some() {
        flags.insert(0, "-lskein-sim".into());
    }

    for folder in flags.iter().filter_map(|flag| flag.strip_prefix("-L")) {
        println!("cargo::rustc-link-search=native={folder}");
    }
    // The linker wants a library after those that call it, so only its last mention counts.
    let mut names: Vec<&str> = Vec::new();
    for name in flags.iter().filter_map(|flag| flag.strip_prefix("-l")) {
        names.retain(|earlier| *earlier != name);
        names.push(name);
    }
    names.sort_by_key(|name| !name.starts_with("skein-"));
    for name in names {
        let kind = match name {
            _ if !is_static || !name.starts_with("skein-") => "dylib",
            // A plug-in has only weak references, which take nothing from an archive.
            "skein-lmdb" => "static:-bundle,+whole-archive",
            _ => "static:-bundle",
        };
        println!("cargo::rustc-link-lib={kind}={name}");
    }
    Ok(())
}

fn main() -> ExitCode {
    // docs.rs builds only the documentation, on machines without the library.
    if variable("DOCS_RS").is_some() {
        return ExitCode::SUCCESS;
    }
    let Err(why) = link() else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{why}");
    ExitCode::FAILURE
}
