//! Commands in messages are written so that they run when somebody pastes them into a shell.

/// This program as it was called: by its path, or by its name where that was enough.
pub(super) fn program() -> String {
    let called = std::env::args_os().next().map(|name| name.to_string_lossy().into_owned());
    quoted(&called.filter(|name| !name.is_empty()).unwrap_or_else(|| "corelog".into()))
}

/// In quotes where a shell would split or expand it.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+:@%,=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_the_text_as_it_is() {
        for (text, shown) in [
            ("/etc/kafka/server.properties", "/etc/kafka/server.properties"),
            ("my files/a.properties", "'my files/a.properties'"),
            ("$HOME", "'$HOME'"),
            ("it's", r"'it'\''s'"),
        ] {
            assert_eq!(quoted(text), shown);
        }
    }
}
