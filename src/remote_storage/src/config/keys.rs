//! Typed access to the keys under `rsm.config.`, collecting what is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

pub(super) struct Keys<'a> {
    pub prefix: &'a str,
    properties: &'a BTreeMap<String, String>,
    read: BTreeSet<String>,
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

impl<'a> Keys<'a> {
    pub fn new(prefix: &'a str, properties: &'a BTreeMap<String, String>) -> Self {
        Self { prefix, properties, read: BTreeSet::new(), errors: Vec::new(), warnings: Vec::new() }
    }

    /// The key as the operator writes it.
    pub fn name(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    pub fn refuse(&mut self, key: &str, reason: &str) {
        self.errors.push(format!("{} {reason}", self.name(key)));
    }

    pub fn warn(&mut self, key: &str, reason: &str) {
        self.warnings.push(format!("{} {reason}", self.name(key)));
    }

    /// An empty value counts as none.
    pub fn text(&mut self, key: &str) -> Option<String> {
        let name = self.name(key);
        let value = self.properties.get(&name)?.trim();
        self.read.insert(name);
        (!value.is_empty()).then(|| value.to_owned())
    }

    pub fn required(&mut self, key: &str) -> String {
        self.text(key).unwrap_or_else(|| {
            self.refuse(key, "must be set");
            String::new()
        })
    }

    pub fn list(&mut self, key: &str) -> Vec<String> {
        let text = self.text(key).unwrap_or_default();
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(String::from).collect()
    }

    pub fn flag(&mut self, key: &str) -> Option<bool> {
        let flag = self.text(key)?.to_ascii_lowercase().parse().ok();
        if flag.is_none() {
            self.refuse(key, "must be true or false");
        }
        flag
    }

    pub fn number(&mut self, key: &str, valid: RangeInclusive<i64>) -> Option<i64> {
        let number = self.text(key)?.parse().ok().filter(|number| valid.contains(number));
        if number.is_none() {
            self.refuse(key, &format!("must be a whole number from {} to {}", valid.start(), valid.end()));
        }
        number
    }

    /// The given keys that nothing has read, without the prefix.
    pub fn unread(&self) -> Vec<&'a str> {
        let unread = self.properties.keys().filter(|name| !self.read.contains(*name));
        unread.filter_map(|name| name.strip_prefix(self.prefix)).collect()
    }
}
