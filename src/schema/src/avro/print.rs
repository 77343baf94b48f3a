//! A schema as Java's `Schema.toString` prints it.

use super::{Avro, Field, Id, Kind, Name, Named, Node, Primitive};
use crate::error::SchemaError;
use crate::json::{Json, Spelling, number, write_name, write_separator, write_string};
use crate::limits::{DEPTH_MAX, EXPANDED_BYTES_MAX};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Stored,
    /// Attributes, aliases and the members of defaults are sorted.
    Normalized,
}

/// The types in `referenced` are only named.
pub(super) fn text(avro: &Avro, form: Form, referenced: &[Id]) -> Result<String, SchemaError> {
    let mut printer = Printer { avro, form, is_known: vec![false; avro.nodes.len()], out: String::new() };
    for &id in referenced {
        printer.is_known[id] = true;
    }
    printer.schema(avro.root, "", 0)?;
    Ok(printer.out)
}

struct Printer<'a> {
    avro: &'a Avro,
    form: Form,
    is_known: Vec<bool>,
    out: String,
}

impl Printer<'_> {
    fn schema(&mut self, id: Id, namespace: &str, depth: usize) -> Result<(), SchemaError> {
        if depth > DEPTH_MAX {
            return Err(SchemaError::too_deep());
        }
        if self.out.len() > EXPANDED_BYTES_MAX {
            return Err(SchemaError::expands_too_much());
        }
        let node = &self.avro.nodes[id];
        match (&node.kind, &node.named) {
            (_, Some(named)) if self.is_known[id] => write_string(relative(&named.name, namespace), &mut self.out),
            (Kind::Primitive(_), _) if node.attributes.is_empty() => write_string(node.type_name(), &mut self.out),
            (Kind::Union(branches), _) => {
                self.out.push('[');
                for &branch in branches {
                    write_separator(&mut self.out);
                    self.schema(branch, namespace, depth + 1)?;
                }
                self.out.push(']');
            }
            _ => {
                self.is_known[id] = true;
                self.object(node, namespace, depth + 1)?;
            }
        }
        Ok(())
    }

    fn object(&mut self, node: &Node, namespace: &str, depth: usize) -> Result<(), SchemaError> {
        self.out.push('{');
        let is_error = matches!(&node.kind, Kind::Record(record) if record.is_error && self.form == Form::Stored);
        self.string_member("type", Some(if is_error { "error" } else { node.type_name() }));
        if let Some(named) = &node.named {
            self.name_and_doc(named, namespace);
        }
        let own_namespace = node.named.as_ref().map(|named| named.name.namespace());
        match &node.kind {
            Kind::Array(item) | Kind::Map(item) => {
                write_name(if matches!(node.kind, Kind::Array(_)) { "items" } else { "values" }, &mut self.out);
                self.schema(*item, namespace, depth)?;
            }
            Kind::Fixed(size) => {
                write_name("size", &mut self.out);
                self.out.push_str(&size.to_string());
            }
            Kind::Enum(symbols) => {
                self.strings_member("symbols", symbols.symbols.iter().map(String::as_str));
                self.string_member("default", symbols.default.as_deref());
            }
            Kind::Record(record) => {
                write_name("fields", &mut self.out);
                self.out.push('[');
                for field in &record.fields {
                    self.field(field, own_namespace.unwrap_or_default(), depth + 2)?;
                }
                self.out.push(']');
            }
            Kind::Primitive(_) | Kind::Union(_) | Kind::Undefined => {}
        }
        let is_decimal = node.attribute("logicalType").and_then(Json::as_str) == Some("decimal");
        self.attributes(&node.attributes, &["logicalType", "precision", "scale"][..if is_decimal { 3 } else { 1 }]);
        if let Some(named) = &node.named {
            self.type_aliases(named);
        }
        self.out.push('}');
        Ok(())
    }

    fn name_and_doc(&mut self, named: &Named, enclosing_namespace: &str) {
        self.string_member("name", Some(named.name.short()));
        self.string_member("namespace", Some(named.name.namespace()).filter(|&own| own != enclosing_namespace));
        self.string_member("doc", named.doc.as_deref().filter(|doc| self.form == Form::Stored || !doc.is_empty()));
    }

    fn type_aliases(&mut self, named: &Named) {
        let namespace = named.name.namespace();
        let mut aliases: Vec<&Name> = named.aliases.iter().collect();
        if self.form == Form::Normalized {
            aliases.sort();
        }
        let spell = |alias: &Name| match alias.namespace() {
            "" if !namespace.is_empty() => format!(".{}", alias.0),
            _ => relative(alias, namespace).to_owned(),
        };
        if !aliases.is_empty() {
            self.strings_member("aliases", aliases.into_iter().map(spell));
        }
    }

    fn field(&mut self, field: &Field, namespace: &str, depth: usize) -> Result<(), SchemaError> {
        write_separator(&mut self.out);
        self.out.push('{');
        self.string_member("name", Some(&field.name));
        write_name("type", &mut self.out);
        self.schema(field.node, namespace, depth)?;
        self.string_member("doc", field.doc.as_deref());
        match &field.default {
            Some(Json::Number(digits))
                if self.form == Form::Normalized && self.avro.nodes[field.node].is_floating_point() =>
            {
                write_name("default", &mut self.out);
                number::write_float(digits.parse().unwrap_or(f64::NAN), &mut self.out);
            }
            Some(default) => self.member("default", default),
            None => {}
        }
        self.string_member("order", field.order);
        let mut aliases: Vec<&String> = field.aliases.iter().collect();
        if self.form == Form::Normalized {
            aliases.sort();
        }
        if !aliases.is_empty() {
            self.strings_member("aliases", aliases.into_iter());
        }
        self.attributes(&field.attributes, &[]);
        self.out.push('}');
        Ok(())
    }

    /// In the normalized form, those in `leading` come first.
    fn attributes(&mut self, attributes: &[(String, Json)], leading: &[&str]) {
        let mut attributes: Vec<_> = attributes.iter().collect();
        if self.form == Form::Normalized {
            attributes.sort_by_key(|(name, _)| (!leading.contains(&name.as_str()), name));
        }
        for (name, value) in attributes {
            self.member(name, value);
        }
    }

    fn member(&mut self, name: &str, value: &Json) {
        write_name(name, &mut self.out);
        let is_sorted = self.form == Form::Normalized;
        value.write(Spelling { is_sorted, write_number: number::write_as_integer_or_double }, &mut self.out);
    }

    fn string_member(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            write_name(name, &mut self.out);
            write_string(value, &mut self.out);
        }
    }

    fn strings_member(&mut self, name: &str, values: impl Iterator<Item = impl AsRef<str>>) {
        write_name(name, &mut self.out);
        self.out.push('[');
        for value in values {
            write_separator(&mut self.out);
            write_string(value.as_ref(), &mut self.out);
        }
        self.out.push(']');
    }
}

/// The short name within its own namespace, unless that is also the name of one of Avro's types.
fn relative<'a>(name: &'a Name, namespace: &str) -> &'a str {
    let short = name.short();
    let is_reserved = Primitive::from_name(short).is_some()
        || matches!(short, "record" | "enum" | "array" | "map" | "union" | "fixed");
    if name.namespace() == namespace && !is_reserved { short } else { &name.0 }
}
