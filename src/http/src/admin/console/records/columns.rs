//! The fields of a record's value that a list shows as columns (pure).

use super::json::{self, Path, Select};
use super::syntax::parse_paths;
use super::text::Case;
use crate::admin::console::Result;
use std::sync::Arc;

#[derive(Clone, Default)]
pub struct Columns(Arc<[(String, Path)]>);

impl Columns {
    /// Takes paths with commas between them.
    pub fn parse(text: &str) -> Result<Self> {
        Ok(Self(parse_paths(text)?.into()))
    }

    pub fn titles(&self) -> Vec<&str> {
        self.0.iter().map(|(title, _)| title.as_str()).collect()
    }

    /// A string without its quotes, another value as it is written, and several values as an array.
    pub fn cells(&self, value: &[u8]) -> impl Iterator<Item = Option<Vec<u8>>> {
        self.0.iter().map(move |(_, path)| {
            let (mut list, mut count) = (Vec::new(), 0);
            let mut add = |found: &[u8]| {
                list.push(if count == 0 { b'[' } else { b',' });
                list.extend_from_slice(found);
                count += 1;
            };
            json::walk(value, path, Select::Values, Case::Exact, &mut add).ok()?;
            if count > 1 {
                list.push(b']');
                return Some(list);
            }
            let only = list.get(1..)?;
            Some(json::string(only).map_or_else(|| only.to_vec(), |text| text.into_owned().into_bytes()))
        })
    }
}
