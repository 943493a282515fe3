// SPDX-License-Identifier: Apache-2.0
//! The description of a type, by which another version tells what this one can decode.
//!
//! Nodes exchange and store it, as an encoded `(build, [(kind, [(name, part)], [[name]])])`. A kind
//! that a version does not know counts as hidden.

use serde::de::DeserializeOwned;

use super::de::{Decoder, Item};
use super::probe::{Found, probe};
use super::ser::put_head;
use super::*;

const PATH_LENGTH_MAX: usize = 48;
const SHAPE_COUNT_MAX: usize = 4096;
const HIDDEN: &str = "hidden";
/// A struct that may require more fields than are known.
const OPEN_STRUCT: &str = "open struct";
/// An enum whose variant is named by its one required field. The variants' own fields are hidden.
const TAGGED: &str = "tagged";

/// The first shape is the type itself.
pub(crate) struct Schema(Vec<Shape>);

struct Shape {
    kind: String,
    /// Fields, variants or elements, each with the place of its shape. Aliases are listed too.
    parts: Vec<(String, usize)>,
    /// For each field that has no default, its names.
    required: Vec<Vec<String>>,
}

struct Explorer {
    probe: fn(&[usize], Option<&[&'static str]>) -> Found,
    shapes: Vec<Shape>,
    seen: Vec<(Found, usize)>,
}

impl Explorer {
    fn explore(&mut self, path: &[usize]) -> usize {
        let place = self.shapes.len();
        let has_room = path.len() < PATH_LENGTH_MAX && place < SHAPE_COUNT_MAX;
        let mut found = if has_room {
            (self.probe)(path, None)
        } else {
            Found::Hidden
        };
        let mut required = Vec::new();
        if let Found::Missing(tag) = found {
            if let Found::Variants(names) = (self.probe)(path, Some(&[tag])) {
                found = Found::Named(TAGGED, None, names);
                required.push(vec![tag.into()]);
            }
        }
        if let Some((_, place)) = self.seen.iter().find(|(seen, _)| *seen == found) {
            return *place;
        }
        let (kind, names) = match found {
            Found::Plain(kind, count) => (kind, vec![""; count]),
            Found::Named(kind, _, names) => (kind, names.to_vec()),
            _ => (HIDDEN, Vec::new()),
        };
        if names.is_empty() || matches!(found, Found::Named(_, Some(_), _)) {
            self.seen.push((found, place));
        }
        let mut shape = Shape {
            kind: kind.into(),
            parts: Vec::new(),
            required,
        };
        if kind == "struct" && !self.find_required(path, &names, &mut shape.required) {
            shape.kind = OPEN_STRUCT.into();
        }
        self.shapes.push(shape);
        for (at, name) in names.into_iter().enumerate() {
            let part = self.explore(&[path, &[at]].concat());
            self.shapes[place].parts.push((name.into(), part));
        }
        place
    }

    /// Gives the struct each field that it misses. Returns whether it was content at last.
    fn find_required(
        &self,
        path: &[usize],
        fields: &[&'static str],
        required: &mut Vec<Vec<String>>,
    ) -> bool {
        let mut given = Vec::new();
        let mut found = (self.probe)(path, Some(&given));
        while let (Found::Missing(field), true) = (found.clone(), given.len() < fields.len()) {
            let with = |name| (self.probe)(path, Some(&[&given[..], &[name]].concat()));
            found = with(field);
            let names = fields.iter().filter(|name| with(name) == found);
            required.push(names.map(ToString::to_string).collect());
            given.push(field);
        }
        found == Found::Complete
    }
}

impl Schema {
    pub(crate) fn of<T: DeserializeOwned>() -> Self {
        let mut explorer = Explorer {
            probe: probe::<T>,
            shapes: Vec::new(),
            seen: Vec::new(),
        };
        explorer.explore(&[]);
        Self(explorer.shapes)
    }

    /// A hidden part may differ between any two builds, so with one, `build` is included.
    pub(crate) fn encode(&self, build: impl FnOnce() -> String) -> Vec<u8> {
        let build = self.0.iter().any(|shape| shape.kind == HIDDEN).then(build);
        let shapes = self
            .0
            .iter()
            .map(|shape| (&shape.kind, &shape.parts, &shape.required));
        encode(&(build, shapes.collect::<Vec<_>>())).expect("strings and numbers can be encoded")
    }

    /// Bytes that are no description describe a hidden type.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let (_, shapes): (Option<String>, Vec<_>) = decode(bytes).unwrap_or_default();
        Self(
            shapes
                .into_iter()
                .map(|(kind, parts, required)| Shape {
                    kind,
                    parts,
                    required,
                })
                .collect(),
        )
    }

    /// Returns an encoded value without the fields that this type lacks, with the others in its
    /// order, and whether the type surely decodes that. `None`: it surely does not.
    pub(crate) fn project(&self, value: &[u8]) -> Option<(Vec<u8>, bool)> {
        let mut projection = Projection {
            shapes: &self.0,
            out: Vec::new(),
            is_sure: true,
        };
        projection.add(0, value, 0)?;
        Some((projection.out, projection.is_sure))
    }

    /// A field or a variant that this type has, and `newer` lacks.
    #[cfg(feature = "sim")]
    pub(crate) fn lost_in(&self, newer: &Self) -> Option<&str> {
        let (mut pairs, mut next) = (vec![(0, 0)], 0);
        while let Some(&(old, new)) = pairs.get(next) {
            next += 1;
            let (old, new) = (&self.0[old], &newer.0[new]);
            for (at, (name, part)) in old
                .parts
                .iter()
                .enumerate()
                .filter(|_| old.kind == new.kind)
            {
                let Some((_, other)) = new
                    .parts
                    .iter()
                    .skip(if name.is_empty() { at } else { 0 })
                    .find(|other| other.0 == *name)
                else {
                    return Some(if name.is_empty() {
                        "an element of a tuple"
                    } else {
                        name
                    });
                };
                if !pairs.contains(&(*part, *other)) {
                    pairs.push((*part, *other));
                }
            }
        }
        None
    }
}

struct Projection<'a> {
    shapes: &'a [Shape],
    out: Vec<u8>,
    is_sure: bool,
}

fn is_name(value: &[u8], name: &str) -> bool {
    matches!(Decoder::new(value, 0).item(), Ok(Item::Text(text)) if text == name)
}

/// Whether a scalar of this kind takes the item. `None` for an unknown kind.
fn takes(kind: &str, item: &Item<'_>) -> Option<bool> {
    if let Some(bits @ 8..=128) = kind
        .strip_prefix(['u', 'i'])
        .and_then(|bits| bits.parse::<u32>().ok())
    {
        let is_signed = kind.starts_with('i');
        let max = u128::MAX >> (128 - bits + u32::from(is_signed));
        return Some(match *item {
            Item::Unsigned(value) => value <= max,
            Item::Negative(value) => is_signed && !value as u128 <= max,
            _ => false,
        });
    }
    Some(match (kind, item) {
        ("bool", Item::Bool(_)) | ("text", Item::Text(_)) | ("bytes", Item::Bytes(_)) => true,
        ("unit" | "name", Item::Null)
        | ("f32" | "f64", Item::Float32(_))
        | ("f64", Item::Float64(_)) => true,
        ("f32", Item::Float64(value)) => f64::from(*value as f32) == *value,
        ("char", Item::Text(text)) => text.chars().count() == 1,
        ("bool" | "text" | "bytes" | "unit" | "name" | "f32" | "f64" | "char", _) => false,
        _ => return None,
    })
}

impl Projection<'_> {
    fn add(&mut self, place: usize, value: &[u8], depth: usize) -> Option<()> {
        let shapes = self.shapes;
        let Some(shape) = shapes.get(place).filter(|_| depth < DEPTH_MAX) else {
            self.is_sure = false;
            self.out.extend_from_slice(value);
            return Some(());
        };
        let (item, inner) = Decoder::new(value, DEPTH_MAX).split().ok()?;
        let part = |at: usize| Some(shape.parts.get(at.checked_rem(shape.parts.len())?)?.1);
        let variant = |name| {
            shape
                .parts
                .iter()
                .find(|part| is_name(name, &part.0))
                .map(|part| part.1)
        };
        let head = &value[..value.len() - inner.iter().map(|part| part.len()).sum::<usize>()];
        match (shape.kind.as_str(), item) {
            ("option", Item::Null) => self.out.push(NULL),
            ("tuple", _) if inner.len() != shape.parts.len() => return None,
            ("option", Item::Some) | ("list" | "tuple", Item::Array(_)) | ("map", Item::Map(_)) => {
                self.out.extend_from_slice(head);
                for (at, element) in inner.iter().enumerate() {
                    self.add(part(at)?, element, depth + 1)?;
                }
            }
            ("option" | "newtype", _) => self.add(part(0)?, value, depth + 1)?,
            ("enum", Item::Text(_)) if shapes.get(variant(value)?)?.kind == "name" => {
                self.out.extend_from_slice(value)
            }
            ("enum", Item::Map(1)) => {
                self.out.extend_from_slice(head);
                self.out.extend_from_slice(inner[0]);
                self.add(variant(inner[0])?, inner[1], depth + 1)?;
            }
            ("struct" | OPEN_STRUCT, Item::Map(_)) => self.add_struct(shape, &inner, depth)?,
            (TAGGED, Item::Map(_)) => {
                let tag = shape.required.first()?.first()?;
                let entry = inner.chunks(2).find(|entry| is_name(entry[0], tag))?;
                self.add(variant(entry[1])?, value, depth + 1)?;
            }
            ("list" | "tuple" | "map" | "enum" | "struct" | OPEN_STRUCT, _) => return None,
            (kind, item) => {
                match takes(kind, &item) {
                    Some(false) => return None,
                    verdict => self.is_sure &= verdict.is_some(),
                }
                self.out.extend_from_slice(value);
            }
        }
        Some(())
    }

    fn add_struct(&mut self, shape: &Shape, inner: &[&[u8]], depth: usize) -> Option<()> {
        let find = |name: &str| inner.chunks(2).find(|entry| is_name(entry[0], name));
        if !shape
            .required
            .iter()
            .all(|names| names.iter().any(|name| find(name).is_some()))
        {
            return None;
        }
        let known: Vec<_> = shape
            .parts
            .iter()
            .filter_map(|(name, part)| Some((find(name)?, *part)))
            .collect();
        self.is_sure &= shape.kind != OPEN_STRUCT || known.len() == shape.parts.len();
        put_head(&mut self.out, MAP, known.len() as u64);
        for (entry, part) in known {
            self.out.extend_from_slice(entry[0]);
            self.add(part, entry[1], depth + 1)?;
        }
        Some(())
    }
}
