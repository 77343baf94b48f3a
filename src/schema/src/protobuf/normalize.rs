//! Gives a linked file the one spelling that its other spellings and its descriptor have too.
//! Every message keeps its index, because records name it by that.

use super::encoding::{Index, number_bits, number_text};
use super::options::{Options, Owner};
use super::syntax::*;
use std::collections::{BTreeMap, HashMap};
use std::fmt::Write;

/// Returns a line for each enum value that readers prefer to another which is now before it.
pub(super) fn file(file: &mut File, options: &mut Options<'_>) -> String {
    let mut normalizer = Normalizer { options, is_proto3: file.is_proto3(), lost_order: String::new() };
    file.syntax.take_if(|syntax| syntax == "proto2");
    file.imports.sort();
    normalizer.settings(Owner::File, &file.package, &mut file.options);
    normalizer.scope(&file.package, &mut file.scope);
    for service in &mut file.services {
        normalizer.settings(Owner::Service, &file.package, &mut service.options);
        service.methods.iter_mut().for_each(|it| normalizer.settings(Owner::Method, &file.package, &mut it.options));
    }
    normalizer.lost_order
}

struct Normalizer<'a, 'b> {
    options: &'a mut Options<'b>,
    is_proto3: bool,
    lost_order: String,
}

impl Normalizer<'_, '_> {
    fn scope(&mut self, name: &str, scope: &mut Scope) {
        scope.messages.iter_mut().for_each(|message| self.message(name, message));
        scope.enums.iter_mut().for_each(|declared| self.enumeration(name, declared));
        self.fields(name, &mut scope.extensions);
    }

    fn message(&mut self, outer: &str, message: &mut Message) {
        let name = &qualified(outer, &message.name);
        self.settings(Owner::Message, outer, &mut message.options);
        self.fields(name, &mut message.fields);
        message.oneofs.iter_mut().for_each(|oneof| self.settings(Owner::Oneof, name, &mut oneof.options));
        message.extension_ranges.sort_by_key(|(range, _)| *range);
        message.extension_ranges.iter_mut().for_each(|(_, it)| self.settings(Owner::ExtensionRange, outer, it));
        sort_reserved(&mut message.reserved);
        self.scope(name, &mut message.scope);
        // `map<K, V>` has no message index. So it can replace an entry only if no other message follows that.
        let repeated = message.fields.iter().filter(|it| it.label == Some(Label::Repeated) && !it.is_group);
        let types: HashMap<_, _> = repeated.map(|field| (map_entry_name(&field.name), &field.type_name)).collect();
        for entry in message.scope.messages.iter_mut().rev() {
            let is_used = types.get(&entry.name).is_some_and(|it| **it == format!(".{name}.{}", entry.name));
            let is_plain = entry.fields.iter().map(|field| &field.name).eq(["key", "value"]);
            if !(is_used && is_plain && entry.is_map_entry() && entry.scope.messages.is_empty()) {
                break;
            }
            entry.is_generated = true;
        }
    }

    fn fields(&mut self, scope: &str, fields: &mut [Field]) {
        fields.sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
        for field in fields {
            self.settings(Owner::Field, scope, &mut field.options);
            field.json_name.take_if(|name| *name == camel_case(&field.name));
            if let Some(Value::Word(word)) = &mut field.default
                && let Some(scalar) = scalar(&field.type_name)
                && let Some(bits) = number_bits(scalar, word)
            {
                *word = number_text(scalar, bits);
            }
        }
    }

    fn enumeration(&mut self, scope: &str, declared: &mut Enum) {
        // The first value is the default, and the first alias of a number is its name.
        let preferred = |values: &[EnumValue]| {
            let names: BTreeMap<_, _> = values.iter().rev().map(|it| (it.number, &it.name)).collect();
            values.first().map(|it| &it.name).into_iter().chain(names.into_values()).cloned().collect::<Vec<_>>()
        };
        let before = preferred(&declared.values);
        // proto3 needs its zero first, even before negative numbers.
        declared.values.sort_by_cached_key(|it| (self.is_proto3 && it.number != 0, it.number, it.name.clone()));
        for (old, new) in before.iter().zip(preferred(&declared.values)).filter(|(old, new)| *old != new) {
            _ = writeln!(self.lost_order, "// {} has {old} before {new}", qualified(scope, &declared.name));
        }
        sort_reserved(&mut declared.reserved);
        self.settings(Owner::Enum, scope, &mut declared.options);
        declared.values.iter_mut().for_each(|value| self.settings(Owner::EnumValue, scope, &mut value.options));
    }

    /// Encoding and decoding qualifies the names, merges the parts of a message and respells the values.
    fn settings(&mut self, owner: Owner, scope: &str, settings: &mut Vec<Setting>) {
        if settings.is_empty() {
            return;
        }
        let (mut encoded, mut undefined) = (Vec::new(), Vec::new());
        for setting in &*settings {
            match self.options.encode(owner, scope, setting) {
                Some(bytes) => encoded.extend(bytes),
                None => undefined.push(Setting { path: setting.path.clone(), value: sorted(&setting.value) }),
            }
        }
        if let Ok(decoded) = Index::new(&encoded).and_then(|index| self.options.decode(owner, &index)) {
            *settings = decoded;
            settings.append(&mut undefined);
        }
    }
}

fn sort_reserved(reserved: &mut Reserved) {
    reserved.ranges.sort_unstable();
    reserved.names.sort_unstable();
}

/// A repeated name becomes a list, as it does in the text that Confluent stores.
fn sorted(value: &Value) -> Value {
    let Value::Message(members) = value else { return value.clone() };
    let mut lists = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in members {
        lists.entry(name.clone()).or_default().extend(value.items().iter().map(sorted));
    }
    let joined = |mut items: Vec<Value>| if items.len() == 1 { items.remove(0) } else { Value::List(items) };
    Value::Message(lists.into_iter().map(|(name, items)| (name, joined(items))).collect())
}
