//! `ssl.principal.mapping.rules`: from a certificate's subject to a user name.

use corelog_base::pattern::java::JavaRegex;

const FORM: &str = "a rule is DEFAULT or RULE:pattern/replacement/ with an optional L or U";

enum Rule {
    Default,
    Replace { pattern: JavaRegex, replacement: String, case: fn(&str) -> String },
}

/// The rules in their order; the first that matches decides.
pub struct PrincipalRules(Vec<Rule>);

impl PrincipalRules {
    /// Reads rules that are separated by commas. Patterns may hold commas too.
    pub(crate) fn parse(mut text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if text.is_empty() {
                return Ok(Self(rules));
            }
            let parts = match text.strip_prefix("RULE:") {
                Some(rest) => {
                    text = rest;
                    Some((until_slash(&mut text)?, until_slash(&mut text)?))
                }
                None => None,
            };
            let (end, rest) = text.split_once(',').unwrap_or((text, ""));
            text = rest;
            rules.push(match (parts, end.trim_end()) {
                (None, "DEFAULT") => Rule::Default,
                (Some((pattern, replacement)), flag @ ("" | "L" | "U")) => Rule::Replace {
                    pattern: JavaRegex::of_rule(pattern, replacement).map_err(|error| error.to_string())?,
                    replacement: replacement.to_owned(),
                    case: match flag {
                        "L" => str::to_lowercase,
                        "U" => str::to_uppercase,
                        _ => str::to_owned,
                    },
                },
                (_, unexpected) => return Err(format!("unexpected `{unexpected}`: {FORM}")),
            });
        }
    }

    /// The user name for `subject`.
    pub(crate) fn name(&self, subject: &str) -> Result<String, String> {
        for rule in &self.0 {
            let Rule::Replace { pattern, replacement, case } = rule else { return Ok(subject.to_owned()) };
            if pattern.matches(subject).map_err(|error| error.to_string())? {
                return Ok(case(
                    &pattern.replace(subject, replacement, usize::MAX).map_err(|error| error.to_string())?,
                ));
            }
        }
        Err(format!("no rule of ssl.principal.mapping.rules applies to {subject:?}"))
    }
}

/// Takes what stands before the next slash that is not escaped, and the slash.
fn until_slash<'t>(text: &mut &'t str) -> Result<&'t str, String> {
    let mut is_escaped = false;
    let found = text.split_once(|c| {
        let ends = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    });
    let (part, rest) = found.ok_or(FORM)?;
    *text = rest;
    Ok(part)
}
