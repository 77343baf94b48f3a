//! Whether a reader's schema can read a writer's data, by the rules of Java's `SchemaCompatibility`.

use super::{Avro, Enum, Id, Kind, Named, Primitive, Record};
use crate::comparison::{Comparison, Pair, PairRules};
use crate::limits::BYTES_PER_STEP;

pub(crate) struct Rules<'a> {
    pub reader: &'a Avro,
    pub writer: &'a Avro,
}

impl PairRules for Rules<'_> {
    fn root(&self) -> (Pair, &'static str) {
        (Pair::new(self.reader.root, self.writer.root), "")
    }

    fn compare(&self, pair: Pair, c: &mut Comparison<'_>) {
        let (reader, writer) = (&self.reader.nodes[pair.reader], &self.writer.nodes[pair.writer]);
        if let (Some(reader_name), Some(writer_name)) = (&reader.named, &writer.named)
            && reader.type_name() == writer.type_name()
        {
            compare_names(reader_name, writer_name, c);
        }
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                for &branch in branches {
                    if !c.spend(1) {
                        return;
                    }
                    c.require("", Pair::new(pair.reader, branch));
                }
            }
            (Kind::Union(branches), _) => self.find_branch(branches, pair, c),
            (Kind::Primitive(reader), Kind::Primitive(writer)) if can_read(*reader, *writer) => {}
            (Kind::Array(reader), Kind::Array(writer)) => c.require("/items", Pair::new(*reader, *writer)),
            (Kind::Map(reader), Kind::Map(writer)) => c.require("/values", Pair::new(*reader, *writer)),
            (Kind::Fixed(reader), Kind::Fixed(writer)) => compare_sizes(*reader, *writer, c),
            (Kind::Enum(reader), Kind::Enum(writer)) => compare_symbols(reader, writer, c),
            (Kind::Record(reader), Kind::Record(writer)) => compare_fields(reader, writer, c),
            _ => self.refuse_types(pair, c),
        }
    }
}

impl Rules<'_> {
    fn find_branch(&self, branches: &[Id], pair: Pair, c: &mut Comparison<'_>) {
        let name = self.writer.nodes[pair.writer].full_name();
        if !c.spend(branches.len() * (BYTES_PER_STEP + name.len()) / (16 * BYTES_PER_STEP)) {
            return;
        }
        let same_name = branches.iter().find(|&&branch| self.reader.nodes[branch].full_name() == name);
        if same_name.into_iter().chain(branches).any(|&branch| c.accepts(Pair::new(branch, pair.writer))) {
            return;
        }
        let direction = c.direction;
        c.refuse(
            "MISSING_UNION_BRANCH",
            "",
            format_args!(
                "The union {} in {} has no branch that reads {name}, which {} can write",
                self.reader.describe(pair.reader),
                direction.reader(),
                direction.writer()
            ),
            direction.choose("Keep the branch. Branches may be added", "Leave the branch out. Branches may be removed"),
        );
        if let Some(&branch) = same_name {
            c.require("", Pair::new(branch, pair.writer));
        }
    }

    fn refuse_types(&self, pair: Pair, c: &mut Comparison<'_>) {
        let direction = c.direction;
        let (reader, writer) = (self.reader.describe(pair.reader), self.writer.describe(pair.writer));
        let allowed = direction.choose(
            "int may become long, float or double; long may become float or double; float may become double; \
             string and bytes may be swapped; any type may become a union that contains it",
            "double may become float, long or int; float may become long or int; long may become int; \
             string and bytes may be swapped; a union may lose branches",
        );
        c.refuse(
            "TYPE_MISMATCH",
            "",
            format_args!(
                "The type {reader} in {} cannot read {writer} from {}",
                direction.reader(),
                direction.writer()
            ),
            format_args!("Keep the type, or use a new field. Allowed changes: {allowed}"),
        );
    }
}

fn can_read(reader: Primitive, writer: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    reader == writer
        || matches!(
            (reader, writer),
            (Long, Int) | (Float, Int | Long) | (Double, Int | Long | Float) | (Bytes, String) | (String, Bytes)
        )
}

fn compare_names(reader: &Named, writer: &Named, c: &mut Comparison<'_>) {
    c.spend((1 + reader.aliases.len()) * (1 + writer.name.0.len() / BYTES_PER_STEP));
    // Java does not match an alias without a namespace if the reader has one.
    let aliases_apply = reader.name.namespace().is_empty() || !writer.name.namespace().is_empty();
    if reader.name.short() == writer.name.short() || aliases_apply && reader.aliases.contains(&writer.name) {
        return;
    }
    let direction = c.direction;
    let (new, old) = direction.choose((&reader.name.0, &writer.name.0), (&writer.name.0, &reader.name.0));
    c.refuse(
        "NAME_MISMATCH",
        "",
        format_args!("The type {old} was renamed to {new}"),
        format_args!("Keep the name {old}{}", direction.choose(", or list it in the type's aliases", "")),
    );
}

fn compare_sizes(reader: usize, writer: usize, c: &mut Comparison<'_>) {
    let (new, old) = c.direction.choose((reader, writer), (writer, reader));
    if new != old {
        c.refuse(
            "FIXED_SIZE_MISMATCH",
            "",
            format_args!("The size of a fixed type changed from {old} to {new}"),
            "Keep the size, or use a new field",
        );
    }
}

fn compare_symbols(reader: &Enum, writer: &Enum, c: &mut Comparison<'_>) {
    if reader.default.as_ref().is_some_and(|default| c.spend_on(default) && reader.positions.contains_key(default)) {
        return;
    }
    let direction = c.direction;
    for symbol in &writer.symbols {
        if !c.spend_on(symbol) {
            return;
        }
        if !reader.positions.contains_key(symbol) {
            c.refuse(
                "MISSING_ENUM_SYMBOLS",
                "",
                format_args!("The symbol {symbol} of {} is missing in {}", direction.writer(), direction.reader()),
                direction.choose(
                    "Keep the symbol, or give the enum a default",
                    "A symbol can be added only after a version in which the enum has a default",
                ),
            );
        }
    }
}

fn compare_fields(reader: &Record, writer: &Record, c: &mut Comparison<'_>) {
    let direction = c.direction;
    for field in &reader.fields {
        let (name, names) = (&field.name, [&field.name].into_iter().chain(&field.aliases));
        if !names.clone().all(|name| c.spend_on(name)) {
            return;
        }
        let mut matching = names.filter_map(|name| writer.positions.get(name));
        match (matching.next(), matching.next()) {
            (Some(&position), None) => {
                c.require(format_args!("/{name}"), Pair::new(field.node, writer.fields[position].node));
            }
            (Some(_), Some(_)) => c.refuse(
                "AMBIGUOUS_ALIAS",
                format_args!("/{name}"),
                format_args!(
                    "The name and aliases of field {name} match more than one field of {}",
                    direction.writer()
                ),
                "Let only one of them match",
            ),
            (None, _) if field.default.is_some() => {}
            (None, _) => c.refuse(
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format_args!("/{name}"),
                format_args!(
                    "The field {name} has no default in {}, and is missing in {}",
                    direction.reader(),
                    direction.writer()
                ),
                direction.choose(
                    "Give the field a default or, if it was renamed, list its old name in its aliases",
                    "Keep the field. It can be removed after a version in which it has a default",
                ),
            ),
        }
    }
}
