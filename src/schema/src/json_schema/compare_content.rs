//! The comparison of objects and arrays.
//!
//! A content model is *open* if it allows any further property or item, *closed* if it allows none, and otherwise
//! *partially open*.

use super::compare::Check;
use super::{Additional, ArrayShape, Id, JsonSchema, ObjectShape, Pattern, Rest};

/// What a schema says about a property or item that it does not list.
enum Unlisted {
    Open,
    Closed,
    Schema(Id),
}

/// A keyword for further properties or items, and Confluent's names for closing and narrowing it.
struct RestKeyword(&'static str, &'static str, &'static str);

const PROPERTY_KEYWORDS: [RestKeyword; 2] = [
    RestKeyword("additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"),
    RestKeyword("unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"),
];
const ITEM_KEYWORDS: [RestKeyword; 2] = [
    RestKeyword("additionalItems", "ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"),
    RestKeyword("unevaluatedItems", "UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"),
];

impl Rest {
    fn unlisted(self, schema: &JsonSchema) -> Unlisted {
        match (self.additional, self.unevaluated) {
            (Additional::Forbidden, _) => Unlisted::Closed,
            (Additional::Schema(id), _) => Unlisted::Schema(id),
            (_, Some(id)) if schema.is_nothing(id) => Unlisted::Closed,
            (_, Some(id)) if !schema.is_anything(id) => Unlisted::Schema(id),
            _ => Unlisted::Open,
        }
    }
}

impl Check<'_, '_> {
    pub fn objects(&mut self, reader: &ObjectShape, writer: &ObjectShape) {
        for (name, &id) in &reader.properties {
            if !self.c.spend_on(name) {
                return;
            }
            let needs_value = reader.required.contains(name) && !self.reader.has_default(id);
            match writer.properties.get(name) {
                Some(&written) => {
                    if needs_value && !writer.required.contains(name) {
                        self.refuse_required("REQUIRED_ATTRIBUTE_ADDED", "required", name);
                    }
                    self.require(format_args!("/properties/{name}"), id, written);
                }
                None => self.property_of_reader(name, id, reader, writer),
            }
        }
        for (name, &id) in &writer.properties {
            if !self.c.spend_on(name) {
                return;
            }
            if !reader.properties.contains_key(name) {
                self.property_of_writer(name, id, reader);
            }
        }
        self.dependencies(reader, writer);
        self.rests(reader.rest, writer.rest, &PROPERTY_KEYWORDS, self.is_lenient);
    }

    fn unlisted_property(&mut self, schema: &JsonSchema, object: &ObjectShape, name: &str) -> Unlisted {
        for (pattern, id) in &object.patterns {
            if !self.c.spend(Pattern::STEPS + name.len()) {
                break;
            }
            // A pattern that cannot be evaluated may apply.
            if pattern.is_found_in(name).unwrap_or(true) {
                return Unlisted::Schema(*id);
            }
        }
        match object.rest.unlisted(schema) {
            Unlisted::Open if !object.patterns.is_empty() => Unlisted::Closed,
            unlisted => unlisted,
        }
    }

    fn property_of_reader(&mut self, name: &str, id: Id, reader: &ObjectShape, writer: &ObjectShape) {
        let is_required = reader.required.contains(name);
        let needs_value = is_required && !self.reader.has_default(id);
        let unlisted = self.unlisted_property(self.writer, writer, name);
        if let Unlisted::Schema(written) = unlisted {
            self.require(format_args!("/properties/{name}"), id, written);
        }
        let rule = match unlisted {
            Unlisted::Open if self.reader.is_anything(id) => return,
            Unlisted::Open if needs_value => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            _ if needs_value => "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
            Unlisted::Open if self.is_lenient => return,
            Unlisted::Open if is_required => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
            Unlisted::Open => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            _ => return,
        };
        if needs_value {
            return self.refuse_required(rule, "properties", name);
        }
        let direction = self.direction;
        self.c.refuse(
            rule,
            format_args!("/properties/{name}"),
            format_args!(
                "Only {} has the property {name}. The object is open in {}, whose data may have any value by that name",
                direction.reader(),
                direction.writer()
            ),
            direction.choose(
                "Set compatibilityPolicy to LENIENT. Under STRICT, a property can be added only after a version with \
                 \"additionalProperties\": false",
                "Keep the property, set \"additionalProperties\": false, or set compatibilityPolicy to LENIENT",
            ),
        );
    }

    fn refuse_required(&mut self, rule: &'static str, keyword: &str, name: &str) {
        let direction = self.direction;
        self.c.refuse(
            rule,
            format_args!("/{keyword}/{name}"),
            format_args!(
                "The property {name} is required and has no default in {}, but data of {} may lack it",
                direction.reader(),
                direction.writer()
            ),
            direction.choose("Make the property optional, or give it a default", "Keep the property required"),
        );
    }

    fn property_of_writer(&mut self, name: &str, id: Id, reader: &ObjectShape) {
        let direction = self.direction;
        match self.unlisted_property(self.reader, reader, name) {
            Unlisted::Schema(read) => self.require(format_args!("/properties/{name}"), read, id),
            Unlisted::Closed if !self.is_lenient && !self.writer.is_nothing(id) => self.c.refuse(
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                format_args!("/properties/{name}"),
                format_args!(
                    "Only {} has the property {name}, and the object is closed in {}",
                    direction.writer(),
                    direction.reader()
                ),
                direction.choose(
                    "Keep the property, allow additional properties, or set compatibilityPolicy to LENIENT",
                    "Set compatibilityPolicy to LENIENT. Under STRICT, a property can be added only after a version \
                     that allows additional properties",
                ),
            ),
            _ => {}
        }
    }

    fn dependencies(&mut self, reader: &ObjectShape, writer: &ObjectShape) {
        for (name, needed) in &reader.dependent_names {
            if !self.c.spend_on(name) || !needed.iter().all(|other| self.c.spend_on(other)) {
                return;
            }
            let rule = match writer.dependent_names.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(written) if needed.iter().all(|other| written.contains(other)) => continue,
                Some(written) if written.is_subset(needed) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            self.refuse_constraint(rule, "dependencies", format_args!("these dependencies of the property {name}"));
        }
        for (name, &id) in &reader.dependent_schemas {
            if !self.c.spend_on(name) {
                return;
            }
            match writer.dependent_schemas.get(name) {
                Some(&written) => self.require(format_args!("/dependencies/{name}"), id, written),
                None => {
                    self.refuse_constraint(
                        "DEPENDENCY_SCHEMA_ADDED",
                        "dependencies",
                        format_args!("a dependent schema for the property {name}"),
                    );
                }
            }
        }
    }

    fn rests(&mut self, reader: Rest, writer: Rest, [additional, unevaluated]: &[RestKeyword; 2], may_narrow: bool) {
        let as_additional = |schema: &JsonSchema, id: Option<Id>| match id {
            Some(id) if schema.is_nothing(id) => Additional::Forbidden,
            Some(id) => Additional::Schema(id),
            None => Additional::Absent,
        };
        self.rest(reader.additional, writer.additional, additional, may_narrow);
        let (read, written) =
            (as_additional(self.reader, reader.unevaluated), as_additional(self.writer, writer.unevaluated));
        let was_open = writer.unevaluated.is_some_and(|id| self.writer.is_anything(id));
        if !(may_narrow && was_open) {
            self.rest(read, written, unevaluated, may_narrow);
        }
    }

    fn rest(&mut self, reader: Additional, writer: Additional, keyword: &RestKeyword, may_narrow: bool) {
        let &RestKeyword(keyword, closed, narrowed) = keyword;
        match (reader, writer) {
            (Additional::Absent | Additional::Allowed, _) | (_, Additional::Forbidden) => {}
            (Additional::Schema(read), Additional::Schema(written)) => {
                self.require(format_args!("/{keyword}"), read, written);
            }
            _ if may_narrow => {}
            (Additional::Forbidden, _) => self.refuse_constraint(closed, keyword, format_args!("\"{keyword}\": false")),
            (Additional::Schema(_), _) => {
                self.refuse_constraint(narrowed, keyword, format_args!("a schema for {keyword}"))
            }
        }
    }

    pub fn arrays(&mut self, reader: &ArrayShape, writer: &ArrayShape) {
        match (reader.items, writer.items) {
            (Some(read), Some(written)) => self.require("/items", read, written),
            (Some(_), None) => self.refuse_constraint("SCHEMA_ADDED", "items", "a schema for the items"),
            (None, _) => {}
        }
        let (readers, writers) =
            (reader.tuple.as_deref().unwrap_or_default(), writer.tuple.as_deref().unwrap_or_default());
        for index in 0..readers.len().max(writers.len()) {
            if !self.c.spend(1) {
                return;
            }
            let read = readers.get(index).map_or(reader.rest.unlisted(self.reader), |&id| Unlisted::Schema(id));
            let written = writers.get(index).map_or(writer.rest.unlisted(self.writer), |&id| Unlisted::Schema(id));
            match (read, written) {
                (Unlisted::Schema(read), Unlisted::Schema(written)) => {
                    self.require(format_args!("/items/{index}"), read, written);
                }
                (Unlisted::Schema(read), Unlisted::Open) if !self.reader.is_anything(read) => {
                    self.refuse_constraint(
                        "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                        "items",
                        format_args!("a schema for item {index}"),
                    );
                }
                (Unlisted::Closed, Unlisted::Schema(written)) if !self.writer.is_nothing(written) => {
                    self.refuse_constraint(
                        "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                        "items",
                        format_args!("no room for item {index}"),
                    );
                }
                _ => {}
            }
        }
        self.rests(reader.rest, writer.rest, &ITEM_KEYWORDS, false);
        if reader.is_unique && !writer.is_unique {
            self.refuse_constraint("UNIQUE_ITEMS_ADDED", "uniqueItems", "uniqueItems");
        }
    }
}
