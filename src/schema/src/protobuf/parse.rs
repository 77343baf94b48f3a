//! From `.proto` text to its syntax tree. Only the grammar is checked here.

use super::scanner::Scanner;
use super::syntax::*;
use crate::error::SchemaError;
use crate::limits::{Budget, PROTO_DEPTH_MAX};

type Result<T = ()> = std::result::Result<T, SchemaError>;

/// Takes the file's size from `declarations`.
pub(super) fn file(text: &str, declarations: &mut Budget) -> Result<File> {
    let (mut parser, mut file) = (Parser { input: Scanner::new(text), declarations, depth: 0 }, File::default());
    while parser.input.peek().is_some() {
        parser.spend(1)?;
        if !parser.input.take(b';') && !parser.declaration(&mut file.scope)? && !parser.option(&mut file.options)? {
            parser.file_statement(&mut file)?;
        }
    }
    Ok(file)
}

/// A method that returns a `bool` tells whether the next statement was of its kind.
struct Parser<'a> {
    input: Scanner<'a>,
    declarations: &'a mut Budget,
    depth: usize,
}

impl Parser<'_> {
    fn spend(&mut self, count: usize) -> Result {
        if self.declarations.spend(count) { Ok(()) } else { Err(SchemaError::too_many_declarations()) }
    }

    fn enclosed(&mut self, [open, close]: [u8; 2], mut item: impl FnMut(&mut Self) -> Result) -> Result {
        self.input.expect(open)?;
        self.depth += 1;
        if self.depth > PROTO_DEPTH_MAX {
            return Err(SchemaError::deep_proto());
        }
        while !self.input.take(close) {
            self.spend(1)?;
            item(self)?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn block(&mut self, mut statement: impl FnMut(&mut Self) -> Result) -> Result {
        self.enclosed(*b"{}", |parser| if parser.input.take(b';') { Ok(()) } else { statement(parser) })
    }

    /// Empty unless a square bracket follows.
    fn list<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        if self.input.peek() == Some(b'[') {
            self.enclosed(*b"[]", |parser| {
                items.push(item(parser)?);
                if parser.input.peek() == Some(b']') { Ok(()) } else { parser.input.expect(b',') }
            })?;
        }
        Ok(items)
    }

    fn file_statement(&mut self, file: &mut File) -> Result {
        let editions = || SchemaError::invalid("Protobuf editions are not supported; use the syntax proto2 or proto3");
        if self.input.keyword("service") {
            return self.service().map(|service| file.services.push(service));
        } else if self.input.keyword("import") {
            let is_public = !self.input.keyword("weak") && self.input.keyword("public");
            file.imports.push(Import { is_public, name: self.input.string()? });
        } else if file.package.is_empty() && self.input.keyword("package") {
            file.package = self.input.dotted_name()?;
        } else if file.syntax.is_none() && self.input.keyword("syntax") {
            self.input.expect(b'=')?;
            match file.syntax.insert(self.input.string()?).as_str() {
                "proto2" | "proto3" => {}
                "editions" => return Err(editions()),
                _ => return Err(self.input.error("the syntax must be proto2 or proto3")),
            }
        } else if self.input.keyword("edition") {
            return Err(editions());
        } else {
            return Err(self.input.expected("a declaration such as 'message'"));
        }
        self.input.expect(b';')
    }

    fn declaration(&mut self, scope: &mut Scope) -> Result<bool> {
        if self.input.keyword("message") {
            let name = self.input.name()?;
            scope.messages.push(self.message(name)?);
        } else if self.input.keyword("enum") {
            scope.enums.push(self.enumeration()?);
        } else if self.input.keyword("extend") {
            let extendee = self.input.dotted_name()?;
            self.block(|parser| {
                scope.extensions.push(Field { extendee: extendee.clone(), ..parser.field(&mut scope.messages)? });
                Ok(())
            })?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn message(&mut self, name: String) -> Result<Message> {
        let mut message = Message { name, ..Message::default() };
        self.block(|parser| {
            let is_other = parser.declaration(&mut message.scope)?
                || parser.option(&mut message.options)?
                || parser.reserved(&mut message.reserved, FIELD_NUMBER_MAX)?
                || parser.extension_ranges(&mut message)?
                || parser.oneof(&mut message)?
                || parser.map(&mut message)?;
            if !is_other {
                message.fields.push(parser.field(&mut message.scope.messages)?);
            }
            Ok(())
        })?;
        // Confluent's message indexes count only the messages that the text declares.
        message.scope.messages.sort_by_key(|nested| nested.is_generated);
        Ok(message)
    }

    fn oneof(&mut self, message: &mut Message) -> Result<bool> {
        if !self.input.keyword("oneof") {
            return Ok(false);
        }
        let (name, mut options, oneof) = (self.input.name()?, Vec::new(), Some(message.oneofs.len()));
        self.block(|parser| {
            if !parser.option(&mut options)? {
                message.fields.push(Field { oneof, ..parser.field(&mut message.scope.messages)? });
            }
            Ok(())
        })?;
        if message.fields.last().is_some_and(|field| field.oneof == oneof) {
            message.oneofs.push(Oneof { name, options });
        }
        Ok(true)
    }

    fn map(&mut self, message: &mut Message) -> Result<bool> {
        let mut ahead = self.input;
        if !(ahead.keyword("map") && ahead.take(b'<')) {
            return Ok(false);
        }
        self.input = ahead;
        self.spend(2)?;
        let mut fields = Vec::new();
        for (name, number, end) in [("key", 1, b','), ("value", 2, b'>')] {
            fields.push(Field { name: name.into(), number, type_name: self.input.dotted_name()?, ..Field::default() });
            self.input.expect(end)?;
        }
        let field = self.after_type()?;
        let (name, options) = (map_entry_name(&field.name), vec![Setting::flag("map_entry", true)]);
        message.fields.push(Field { label: Some(Label::Repeated), type_name: name.clone(), ..field });
        message.scope.messages.push(Message { name, fields, options, is_generated: true, ..Message::default() });
        self.input.expect(b';').map(|()| true)
    }

    /// Adds the body of a group to `messages`.
    fn field(&mut self, messages: &mut Vec<Message>) -> Result<Field> {
        let labels = [Label::Optional, Label::Repeated, Label::Required];
        let label = labels.into_iter().find(|&label| self.input.keyword(label_name(label)));
        let field = Field { label, type_name: self.input.dotted_name()?, ..self.after_type()? };
        if field.type_name != "group" || self.input.peek() != Some(b'{') {
            return self.input.expect(b';').map(|()| field);
        }
        messages.push(self.message(field.name.clone())?);
        Ok(Field { name: field.name.to_ascii_lowercase(), type_name: field.name, is_group: true, ..field })
    }

    /// A field's name, number and options.
    fn after_type(&mut self) -> Result<Field> {
        let EnumValue { name, number, options } = self.numbered()?;
        let mut field = Field { name, number, ..Field::default() };
        for Setting { path, value } in options {
            match value {
                Value::Word(_) | Value::Bytes(_) if path == ["default"] => field.default = Some(value),
                Value::Bytes(name) if path == ["json_name"] => {
                    field.json_name = Some(String::from_utf8_lossy(&name).into())
                }
                value => field.options.push(Setting { path, value }),
            }
        }
        Ok(field)
    }

    fn numbered(&mut self) -> Result<EnumValue> {
        let name = self.input.name()?;
        self.input.expect(b'=')?;
        Ok(EnumValue { name, number: self.input.integer()?, options: self.list(Self::setting)? })
    }

    fn enumeration(&mut self) -> Result<Enum> {
        let mut declared = Enum { name: self.input.name()?, ..Enum::default() };
        self.block(|parser| {
            if parser.option(&mut declared.options)? || parser.reserved(&mut declared.reserved, i32::MAX)? {
                return Ok(());
            }
            declared.values.push(parser.numbered()?);
            parser.input.expect(b';')
        })?;
        Ok(declared)
    }

    fn reserved(&mut self, reserved: &mut Reserved, max: i32) -> Result<bool> {
        if !self.input.keyword("reserved") {
            return Ok(false);
        }
        loop {
            if self.input.is_at_string() {
                reserved.names.push(self.input.string()?);
            } else {
                reserved.ranges.push(self.range(max)?);
            }
            if !self.input.take(b',') {
                return self.input.expect(b';').map(|()| true);
            }
            self.spend(1)?;
        }
    }

    fn extension_ranges(&mut self, message: &mut Message) -> Result<bool> {
        if !self.input.keyword("extensions") {
            return Ok(false);
        }
        let mut ranges = vec![self.range(FIELD_NUMBER_MAX)?];
        while self.input.take(b',') {
            self.spend(1)?;
            ranges.push(self.range(FIELD_NUMBER_MAX)?);
        }
        let (before, options) = (self.input.rest.len(), self.list(Self::setting)?);
        // Each further range gets a copy of the options.
        self.spend((ranges.len() - 1) * (before - self.input.rest.len()) / 4)?;
        message.extension_ranges.extend(ranges.into_iter().map(|range| (range, options.clone())));
        self.input.expect(b';').map(|()| true)
    }

    fn range(&mut self, max: i32) -> Result<Range> {
        let first = self.input.integer()?;
        if !self.input.keyword("to") {
            return Ok((first, first));
        }
        Ok((first, if self.input.keyword("max") { max } else { self.input.integer()? }))
    }

    fn service(&mut self) -> Result<Service> {
        let mut service = Service { name: self.input.name()?, ..Service::default() };
        self.block(|parser| {
            if !parser.option(&mut service.options)? {
                service.methods.push(parser.method()?);
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Result<Method> {
        if !self.input.keyword("rpc") {
            return Err(self.input.expected("'rpc'"));
        }
        let (name, input) = (self.input.name()?, self.argument()?);
        if !self.input.keyword("returns") {
            return Err(self.input.expected("'returns'"));
        }
        let (output, mut options) = (self.argument()?, Vec::new());
        if !self.input.take(b';') {
            self.block(|it| if it.option(&mut options)? { Ok(()) } else { Err(it.input.expected("'option'")) })?;
        }
        Ok(Method { name, input, output, options })
    }

    fn argument(&mut self) -> Result<Argument> {
        self.input.expect(b'(')?;
        let argument = Argument { is_stream: self.input.keyword("stream"), type_name: self.input.dotted_name()? };
        self.input.expect(b')').map(|()| argument)
    }

    fn option(&mut self, options: &mut Vec<Setting>) -> Result<bool> {
        if !self.input.keyword("option") {
            return Ok(false);
        }
        options.push(self.setting()?);
        self.input.expect(b';').map(|()| true)
    }

    fn setting(&mut self) -> Result<Setting> {
        let mut path = vec![self.option_name()?];
        while self.input.take(b'.') {
            // Each part nests a message.
            if path.len() == PROTO_DEPTH_MAX {
                return Err(SchemaError::deep_proto());
            }
            self.spend(1)?;
            path.push(self.option_name()?);
        }
        self.input.expect(b'=')?;
        Ok(Setting { path, value: self.value()? })
    }

    fn option_name(&mut self) -> Result<String> {
        if !self.input.take(b'(') {
            return self.input.name();
        }
        let name = self.input.dotted_name()?;
        self.input.expect(b')').map(|()| format!("({name})"))
    }

    fn value(&mut self) -> Result<Value> {
        let brackets = match self.input.peek() {
            Some(b'{') => *b"{}",
            Some(b'<') => *b"<>",
            Some(b'[') => return self.list(Self::value).map(Value::List),
            _ if self.input.is_at_string() => return self.input.bytes().map(Value::Bytes),
            _ => return self.input.word().map(Value::Word),
        };
        let (mut members, mut count_max) = (Vec::new(), usize::MAX);
        self.enclosed(brackets, |parser| {
            // protoc joins the lines first, so the comment takes all later members along.
            if parser.input.take_hash_comment() {
                count_max = count_max.min(members.len());
                return Ok(());
            }
            let name = parser.member_name()?;
            parser.input.take(b':');
            members.push((name, parser.value()?));
            _ = parser.input.take(b',') || parser.input.take(b';');
            Ok(())
        })?;
        members.truncate(count_max);
        Ok(Value::Message(members))
    }

    fn member_name(&mut self) -> Result<String> {
        if self.input.peek() == Some(b'(') {
            return self.option_name();
        }
        if !self.input.take(b'[') {
            return self.input.dotted_name();
        }
        let mut name = self.input.dotted_name()?;
        if self.input.take(b'/') {
            name.extend(["/", &self.input.dotted_name()?]);
        }
        self.input.expect(b']').map(|()| format!("[{name}]"))
    }
}
