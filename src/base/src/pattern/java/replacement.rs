//! The text that takes the place of a match (`Matcher.appendReplacement`).

use super::parser::Group;

pub(super) enum Part {
    Char(char),
    Group(usize),
}

/// A `$` that names none of `groups` stands for itself.
pub(super) fn parts(replacement: &str, groups: &[Group]) -> impl Iterator<Item = Part> {
    let mut chars = replacement.chars();
    std::iter::from_fn(move || match chars.next()? {
        '\\' => chars.next().map(Part::Char),
        '$' => Some(reference(chars.as_str(), groups).map_or(Part::Char('$'), |(group, rest)| {
            chars = rest.chars();
            Part::Group(group)
        })),
        other => Some(Part::Char(other)),
    })
}

/// The group that `text` begins with, by name or by as many digits as still name one; and the text after it.
fn reference<'t>(text: &'t str, groups: &[Group]) -> Option<(usize, &'t str)> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
        return Some((1 + groups.iter().position(|other| other.name.as_deref() == Some(name))?, rest));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digits).rev().find_map(|len| Some((text[..len].parse().ok().filter(|n| *n <= groups.len())?, &text[len..])))
}
