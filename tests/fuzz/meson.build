# SPDX-License-Identifier: Apache-2.0
# libFuzzer targets (-Dfuzz=true with clang; tools/fuzz does it all). Every X_fuzz.c in this folder
# becomes fuzz_X, with its corpus in corpus/X, and can call any layer.
fuzz_flags = ['-fsanitize=fuzzer,address,undefined', '-fno-sanitize-recover=undefined']
foreach source : run_command('sh', '-c', 'cd "$1" && ls *_fuzz.c', '-', meson.current_source_dir(),
    check: true).stdout().split()
  is_etcd = source.startswith('etcd_')
  if is_etcd and not have_etcd
    continue
  endif
  executable('fuzz_' + source.replace('_fuzz.c', ''), source, include_directories: inc,
    link_with: libskein_parts + libskein_sim_parts,
    dependencies: app_dependencies + libskein_deps + (is_etcd ? [etcd] : []),
    c_args: fuzz_flags, link_args: fuzz_flags)
endforeach
