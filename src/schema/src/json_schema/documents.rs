//! What a `$ref` points to, within a schema and its references. Nothing is fetched.

use crate::error::SchemaError;
use crate::json::{Json, Object};
use crate::limits::{Budget, EXPANDED_BYTES_MAX, NAME_BYTES_MAX};
use percent_encoding::percent_decode_str;
use std::collections::HashMap;
use std::ptr;
use std::rc::Rc;

/// The base URI of a schema without `$id`.
const DEFAULT_BASE: &str = "mem://input/";
/// Keywords whose members are named by the user.
const SCHEMA_MAPS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];
/// Keywords that hold data.
const VALUES: [&str; 4] = ["enum", "const", "default", "examples"];
pub(super) const REFERENCE_KEYWORDS: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

pub(super) struct Documents<'a> {
    id_keyword: &'static str,
    by_uri: HashMap<String, &'a Json>,
    by_name: HashMap<&'a str, &'a Json>,
    /// For each object that has a reference.
    scopes: HashMap<*const Object, Scope<'a>>,
    uri_bytes: Budget,
}

/// The innermost schema with an id, or the document.
#[derive(Clone)]
struct Scope<'a> {
    base: Rc<str>,
    resource: &'a Json,
    document: &'a Json,
}

impl<'a> Documents<'a> {
    pub fn new(root: &'a Json, named: &'a [(&'a str, Json)], id_keyword: &'static str) -> Result<Self, SchemaError> {
        let mut documents = Self {
            id_keyword,
            by_uri: HashMap::new(),
            by_name: named.iter().map(|(name, json)| (*name, json)).collect(),
            scopes: HashMap::new(),
            uri_bytes: Budget::new(4 * EXPANDED_BYTES_MAX),
        };
        let root_id = root.as_object().and_then(|object| object.text(id_keyword)).unwrap_or_default();
        let root_uri = documents.join(DEFAULT_BASE, without_fragment(root_id))?;
        // A reference's name wins over an id, since copied schemas often share theirs.
        let mut scopes = vec![Scope { base: DEFAULT_BASE.into(), resource: root, document: root }];
        for (name, json) in named {
            let uri = documents.join(&root_uri, without_fragment(name))?;
            scopes.push(Scope { base: uri.as_str().into(), resource: json, document: json });
            documents.by_uri.entry(uri).or_insert(json);
        }
        for scope in &scopes {
            documents.scan(scope.resource, scope)?;
        }
        Ok(documents)
    }

    /// The target of `reference`, which stands in `object`.
    pub fn find(&mut self, object: &Object, reference: &str) -> Result<Option<&'a Json>, SchemaError> {
        let Some(scope) = self.scopes.get(&ptr::from_ref(object)).cloned() else { return Ok(None) };
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let uri = self.join(&scope.base, address)?;
        let resource = match address {
            "" => Some(scope.resource),
            _ => self.by_uri.get(&uri).or(self.by_name.get(address)).copied(),
        };
        Ok(match fragment.strip_prefix('/') {
            Some(pointer) => {
                // Generators give nested schemas ids, and still write pointers from the document's root.
                let (pointer, fallback) =
                    (percent_decode_str(pointer).decode_utf8_lossy(), address.is_empty().then_some(scope.document));
                resource.into_iter().chain(fallback).find_map(|start| follow(start, &pointer))
            }
            None if fragment.is_empty() => resource,
            None => self.by_uri.get(&format!("{uri}#{fragment}")).copied(),
        })
    }

    fn scan(&mut self, json: &'a Json, outer: &Scope<'a>) -> Result<(), SchemaError> {
        let object = match json {
            Json::Object(object) => object,
            Json::Array(items) => return items.iter().try_for_each(|item| self.scan(item, outer)),
            _ => return Ok(()),
        };
        let scope = self.enter(json, object, outer)?;
        if REFERENCE_KEYWORDS.iter().any(|keyword| object.get(keyword).is_some()) {
            self.scopes.insert(object, scope.clone());
        }
        for (keyword, value) in object.members().iter().filter(|(keyword, _)| !VALUES.contains(&keyword.as_str())) {
            match value.as_object().filter(|_| SCHEMA_MAPS.contains(&keyword.as_str())) {
                Some(map) => map.members().iter().try_for_each(|(_, schema)| self.scan(schema, &scope))?,
                None => self.scan(value, &scope)?,
            }
        }
        Ok(())
    }

    /// Registers the object's id and anchors.
    fn enter(&mut self, json: &'a Json, object: &Object, outer: &Scope<'a>) -> Result<Scope<'a>, SchemaError> {
        let id = object.text(self.id_keyword).unwrap_or_default();
        let (address, fragment) = id.split_once('#').unwrap_or((id, ""));
        let mut scope = outer.clone();
        if !address.is_empty() {
            let uri = self.join(&outer.base, address)?;
            scope = Scope { base: uri.as_str().into(), resource: json, ..scope };
            self.by_uri.entry(uri).or_insert(json);
        }
        let anchors = [Some(fragment), object.text("$anchor"), object.text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            let uri = self.join(&scope.base, "")?;
            self.by_uri.entry(format!("{uri}#{anchor}")).or_insert(json);
        }
        Ok(scope)
    }

    fn join(&mut self, base: &str, address: &str) -> Result<String, SchemaError> {
        let uri = join(base, address);
        if uri.len() > NAME_BYTES_MAX {
            return Err(SchemaError::TooLarge(format!("a URI is longer than {NAME_BYTES_MAX} bytes")));
        }
        if self.uri_bytes.spend(uri.len()) { Ok(uri) } else { Err(SchemaError::expands_too_much()) }
    }
}

fn without_fragment(uri: &str) -> &str {
    uri.split_once('#').map_or(uri, |(address, _)| address)
}

/// Resolves a relative URI (RFC 3986, section 5.2).
fn join(base: &str, address: &str) -> String {
    if address.is_empty() {
        return base.to_owned();
    }
    if address.split('/').next().is_some_and(|first| first.contains(':')) {
        return address.to_owned();
    }
    let authority = base.find("://").map_or(0, |scheme| scheme + 3);
    if let Some(rest) = address.strip_prefix("//") {
        return format!("{}{rest}", &base[..authority]);
    }
    let (origin, path) = base.split_at(base[authority..].find('/').map_or(base.len(), |slash| authority + slash));
    let directory = path.rsplit_once('/').filter(|_| !address.starts_with('/')).map_or("", |(directory, _)| directory);
    let mut segments = Vec::new();
    for segment in directory.split('/').chain(address.split('/')) {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    format!("{origin}/{}{}", segments.join("/"), if address.ends_with('/') { "/" } else { "" })
}

/// Follows a JSON pointer without its first slash. Like Confluent, it also looks for `$defs` in `definitions`.
fn follow<'a>(resource: &'a Json, pointer: &str) -> Option<&'a Json> {
    let step = |json: &'a Json, token: &str| match json {
        Json::Object(object) => object.get(&token.replace("~1", "/").replace("~0", "~")),
        Json::Array(items) => items.get(token.parse::<usize>().ok()?),
        _ => None,
    };
    let in_definitions = || pointer.strip_prefix("$defs/")?.split('/').try_fold(step(resource, "definitions")?, step);
    pointer.split('/').try_fold(resource, step).or_else(in_definitions)
}
