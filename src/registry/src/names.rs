//! Subjects and contexts. A subject outside the default context is qualified: `:.context:subject`.
//!
//! A *scope* is what can have settings: a subject, a context (`:.context:`, or empty for the default one), or [`GLOBAL`].

use crate::error::{Error, Result, code};

/// The context of unqualified subjects.
pub const DEFAULT_CONTEXT: &str = ".";
/// The scope whose settings apply to all contexts.
pub(crate) const GLOBAL: &str = ":.__GLOBAL:";
const SUBJECT_BYTES_MAX: usize = 1024;
const CONTEXT_BYTES_MAX: usize = 255;

/// The context and the unqualified subject, which is empty for a context's scope.
pub fn split(name: &str) -> (&str, &str) {
    match name.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, name),
    }
}

/// `name` in `context`, unless it names a context itself. The result has the one spelling that the image uses.
pub fn qualify(context: &str, name: &str) -> String {
    let (context, subject) = if name.starts_with(":.") { split(name) } else { (context, name) };
    if context == DEFAULT_CONTEXT { subject.to_owned() } else { format!(":{context}:{subject}") }
}

pub(crate) fn is_subject(scope: &str) -> bool {
    !split(scope).1.is_empty()
}

/// Whether the settings of `scope` can apply to `subject`.
pub(crate) fn is_in_scope(subject: &str, scope: &str) -> bool {
    if is_subject(scope) { subject == scope } else { scope == GLOBAL || has_prefix(subject, scope) }
}

/// Refuses a scope that may not be stored.
pub(crate) fn check_scope(scope: &str) -> Result<()> {
    let (context, subject) = split(scope);
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let reason = if context.len() > CONTEXT_BYTES_MAX || !context.bytes().all(is_legal) {
        format!("a context has at most {CONTEXT_BYTES_MAX} ASCII letters, digits, dots, underscores and hyphens")
    } else if subject.len() > SUBJECT_BYTES_MAX {
        format!("it is longer than {SUBJECT_BYTES_MAX} bytes")
    } else if subject.contains(char::is_control) {
        "it contains a control character".to_owned()
    } else if qualify(DEFAULT_CONTEXT, scope) != scope {
        // The replay would read it as another scope than the one that was checked.
        "it names more than one context".to_owned()
    } else if matches!(subject, "__GLOBAL" | "__EMPTY")
        || subject.starts_with(":.")
        || subject.starts_with(":*:")
        || (context == split(GLOBAL).0 && !subject.is_empty())
    {
        "the name is reserved".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::new(code::INVALID_SUBJECT, format!("The subject is not valid: {reason}.")))
}

/// Refuses a name under which nothing may be registered.
pub(crate) fn check_subject(subject: &str) -> Result<()> {
    if !is_subject(subject) {
        return Err(Error::new(code::INVALID_SUBJECT, "The subject is not valid: it is empty."));
    }
    check_scope(subject)
}

/// Whether `subjectPrefix` selects `subject`. `:*:` stands for any context.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    match prefix.strip_prefix(":*:") {
        Some(prefix) => name.starts_with(prefix),
        None => split(prefix).0 == context && name.starts_with(split(prefix).1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scope_has_one_spelling() {
        for (given, scope) in
            [("a", "a"), (":.:a", "a"), (":.:", ""), (":.x", ":.x:"), (":.x:a:b", ":.x:a:b"), (":a", ":a")]
        {
            assert_eq!(qualify(DEFAULT_CONTEXT, given), scope);
        }
        assert_eq!([qualify(".x", "a"), qualify(".x", ":.y:a"), qualify(".x", ":.:a")], [":.x:a", ":.y:a", "a"]);
    }

    #[test]
    fn names_that_cannot_be_stored_are_refused() {
        for name in
            ["", ":.x:", "a\n", "__GLOBAL", ":.__GLOBAL:a", ":.a b:c", ":.x::.y:a", ":.:a", ":*:a", &"a".repeat(1025)]
        {
            assert_eq!(check_subject(name).map_err(|error| error.code), Err(code::INVALID_SUBJECT), "{name}");
        }
        assert_eq!(check_subject("google/type/é 1.proto").and(check_scope(GLOBAL)), Ok(()));
    }
}
