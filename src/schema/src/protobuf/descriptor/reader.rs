//! From a descriptor to a syntax tree.

use super::{ENUM_RESERVED, FILE_SCOPE, MESSAGE_RESERVED, MESSAGE_SCOPE, ReservedFields, ScopeFields};
use crate::error::{RecordError, SchemaError};
use crate::limits::{Budget, PROTO_DEPTH_MAX, PROTO_NAME_BYTES_MAX};
use crate::protobuf::encoding::{Index, Raw, Run};
use crate::protobuf::options::{Options, Owner};
use crate::protobuf::pool::Pool;
use crate::protobuf::scanner::unescape;
use crate::protobuf::syntax::*;

type Result<T, E = RecordError> = std::result::Result<T, E>;

/// Without the `pool` that defines them, only the options that linking needs are read.
pub(in crate::protobuf) fn read(
    encoded: &[u8],
    pool: Option<&Pool>,
    declarations: &mut Budget,
) -> Result<File, SchemaError> {
    let mut reader = Reader { options: pool.map(Options::new), declarations, is_proto3: false };
    Index::new(encoded).and_then(|index| reader.file(&index)).map_err(|error| match error.is_limit() {
        true => SchemaError::TooLarge(error.to_string()),
        false => SchemaError::invalid(format_args!("neither .proto text nor a descriptor: {error}")),
    })
}

struct Reader<'a> {
    options: Option<Options<'a>>,
    declarations: &'a mut Budget,
    is_proto3: bool,
}

impl Reader<'_> {
    fn spend(&mut self, run: Run<'_>) -> Result<()> {
        let has_room = self.declarations.spend(run.offsets.len());
        if has_room { Ok(()) } else { Err(RecordError::fatal(SchemaError::too_many_declarations())) }
    }

    fn each<T>(&mut self, run: Run<'_>, read: impl Fn(&mut Self, &Index<'_>) -> Result<T>) -> Result<Vec<T>> {
        self.spend(run)?;
        run.entries().map(|(_, raw)| read(self, &Index::new(raw.bytes)?)).collect()
    }

    fn strings(&mut self, run: Run<'_>) -> Result<Vec<String>> {
        self.spend(run)?;
        run.entries().map(|(_, raw)| string(raw)).collect()
    }

    fn file(&mut self, file: &Index<'_>) -> Result<File> {
        let syntax = Some(text(file, 12)?).filter(|syntax| !syntax.is_empty());
        self.is_proto3 = syntax.as_deref() == Some("proto3");
        let mut imports: Vec<_> =
            self.strings(file.get(3))?.into_iter().map(|name| Import { is_public: false, name }).collect();
        for (_, public) in file.get(10).entries() {
            let import = imports.get_mut(public.bits as usize);
            import.ok_or_else(|| RecordError::new("a public import does not exist"))?.is_public = true;
        }
        Ok(File {
            syntax,
            package: name(file, 2)?,
            imports,
            options: self.settings(Owner::File, file.get(8))?,
            scope: self.scope(file, &FILE_SCOPE, 0)?,
            services: self.each(file.get(6), Self::service)?,
        })
    }

    fn scope(&mut self, owner: &Index<'_>, fields: &ScopeFields, depth: usize) -> Result<Scope> {
        if depth > PROTO_DEPTH_MAX {
            return Err(RecordError::fatal(SchemaError::deep_proto()));
        }
        Ok(Scope {
            messages: self.each(owner.get(fields.messages), |reader, it| reader.message(it, depth + 1))?,
            enums: self.each(owner.get(fields.enums), Self::enumeration)?,
            extensions: self.each(owner.get(fields.extensions), Self::field)?,
        })
    }

    fn message(&mut self, message: &Index<'_>, depth: usize) -> Result<Message> {
        let fields = self.each(message.get(2), Self::field)?;
        if fields.iter().filter_map(|field| field.oneof).any(|oneof| oneof >= message.get(8).offsets.len()) {
            return Err(RecordError::new("a field's oneof does not exist"));
        }
        Ok(Message {
            name: name(message, 1)?,
            fields,
            oneofs: self.each(message.get(8), |reader, it| {
                Ok(Oneof { name: name(it, 1)?, options: reader.settings(Owner::Oneof, it.get(2))? })
            })?,
            scope: self.scope(message, &MESSAGE_SCOPE, depth)?,
            reserved: self.reserved(message, &MESSAGE_RESERVED)?,
            extension_ranges: self.each(message.get(5), |reader, it| {
                Ok((range(it, 1), reader.settings(Owner::ExtensionRange, it.get(3))?))
            })?,
            options: self.settings(Owner::Message, message.get(7))?,
            is_generated: false,
        })
    }

    fn field(&mut self, field: &Index<'_>) -> Result<Field> {
        let given = |number| field.get(number).entries().next_back().map(|(_, raw)| raw);
        let (kind, is_proto3_optional) =
            (Type::try_from(integer(field, 5)).unwrap_or(Type::Message), integer(field, 17) != 0);
        let oneof = given(9).filter(|_| !is_proto3_optional).map(|raw| raw.bits as usize);
        let is_optional_written = is_proto3_optional || (!self.is_proto3 && oneof.is_none());
        let label = Label::try_from(integer(field, 4)).unwrap_or(Label::Optional);
        let type_name = name(field, 6)?;
        Ok(Field {
            name: name(field, 1)?,
            number: integer(field, 3),
            label: (label != Label::Optional || is_optional_written).then_some(label),
            type_name: if type_name.is_empty() { scalar_name(kind).to_owned() } else { type_name },
            is_group: kind == Type::Group,
            oneof,
            extendee: name(field, 2)?,
            default: given(7).map(|raw| default(kind, raw)).transpose()?,
            json_name: given(10).map(string).transpose()?,
            options: self.settings(Owner::Field, field.get(8))?,
        })
    }

    fn enumeration(&mut self, declared: &Index<'_>) -> Result<Enum> {
        Ok(Enum {
            name: name(declared, 1)?,
            values: self.each(declared.get(2), |reader, it| {
                let options = reader.settings(Owner::EnumValue, it.get(3))?;
                Ok(EnumValue { name: name(it, 1)?, number: integer(it, 2), options })
            })?,
            reserved: self.reserved(declared, &ENUM_RESERVED)?,
            options: self.settings(Owner::Enum, declared.get(3))?,
        })
    }

    fn reserved(&mut self, owner: &Index<'_>, fields: &ReservedFields) -> Result<Reserved> {
        let ranges = self.each(owner.get(fields.ranges), |_, it| Ok(range(it, fields.excess)))?;
        Ok(Reserved { ranges, names: self.strings(owner.get(fields.names))? })
    }

    fn service(&mut self, service: &Index<'_>) -> Result<Service> {
        let methods = self.each(service.get(2), |reader, it| {
            Ok(Method {
                name: name(it, 1)?,
                input: Argument { type_name: name(it, 2)?, is_stream: integer(it, 5) != 0 },
                output: Argument { type_name: name(it, 3)?, is_stream: integer(it, 6) != 0 },
                options: reader.settings(Owner::Method, it.get(4))?,
            })
        })?;
        Ok(Service { name: name(service, 1)?, methods, options: self.settings(Owner::Service, service.get(3))? })
    }

    fn settings(&mut self, owner: Owner, run: Run<'_>) -> Result<Vec<Setting>> {
        let (name, number) = match (&mut self.options, owner) {
            _ if run.offsets.is_empty() => return Ok(Vec::new()),
            (Some(options), _) => return options.decode(owner, &run.merged()?),
            (None, Owner::Message) => ("map_entry", 7),
            (None, Owner::Field) => ("packed", 2),
            (None, _) => return Ok(Vec::new()),
        };
        Ok(Vec::from_iter(
            run.merged()?.get(number).entries().next_back().map(|(_, it)| Setting::flag(name, it.bits != 0)),
        ))
    }
}

fn default(kind: Type, raw: Raw<'_>) -> Result<Value> {
    match kind {
        Type::String => Ok(Value::Bytes(raw.bytes.to_vec())),
        Type::Bytes => {
            let mut bytes = Vec::new();
            unescape(raw.bytes, None, &mut bytes).ok_or_else(|| RecordError::new("a default has an invalid escape"))?;
            Ok(Value::Bytes(bytes))
        }
        _ => string(raw).map(Value::Word),
    }
}

fn string(raw: Raw<'_>) -> Result<String> {
    String::from_utf8(raw.bytes.to_vec()).map_err(RecordError::new)
}

fn text(owner: &Index<'_>, number: u32) -> Result<String> {
    string(owner.last(number))
}

fn name(owner: &Index<'_>, number: u32) -> Result<String> {
    // A full name has a dot before it.
    let name = Some(text(owner, number)?).filter(|name| name.len() <= PROTO_NAME_BYTES_MAX + 1);
    name.ok_or_else(|| RecordError::fatal(SchemaError::long_proto_name()))
}

fn integer(owner: &Index<'_>, number: u32) -> i32 {
    owner.last(number).bits as i32
}

fn range(range: &Index<'_>, excess: i32) -> Range {
    (integer(range, 1), integer(range, 2).saturating_sub(excess))
}
