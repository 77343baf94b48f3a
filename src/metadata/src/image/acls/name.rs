//! Names as keys of the index. Most are short, and comparing one that is stored in place saves a cache miss.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

const INLINE_BYTES_MAX: usize = 38;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Arc<str>),
}

impl Name {
    pub fn new(text: &Arc<str>) -> Self {
        let mut bytes = [0; INLINE_BYTES_MAX];
        let Some(used) = bytes.get_mut(..text.len()) else { return Self::Shared(text.clone()) };
        used.copy_from_slice(text.as_bytes());
        Self::Inline(text.len() as u8, bytes)
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(self.borrow()).unwrap_or_default()
    }
}

impl Borrow<[u8]> for Name {
    fn borrow(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Self::Shared(text) => text.as_bytes(),
        }
    }
}

impl Hash for Name {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        <[u8]>::hash(self.borrow(), hasher);
    }
}
