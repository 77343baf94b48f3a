//! `sasl.kerberos.principal.to.local.rules`: from a Kerberos principal to a user name (`KerberosShortNamer`).

use corelog_base::pattern::java::JavaRegex;

/// The first rule that applies decides.
pub struct Rules(Vec<Rule>);

enum Rule {
    /// The first component of a principal of the default realm.
    Default {
        realm: String,
    },
    Mapping(Box<Mapping>),
}

/// `RULE:[components:format](filter)s/pattern/replacement/g/L`
struct Mapping {
    components: usize,
    format: String,
    filter: Option<JavaRegex>,
    substitution: Option<Substitution>,
    change_case: fn(&str) -> String,
}

struct Substitution {
    pattern: JavaRegex,
    replacement: String,
    matches_max: usize,
}

impl Rules {
    /// Without a default realm `DEFAULT` applies to nobody.
    pub(crate) fn parse(rules: &[String], default_realm: Option<String>) -> Result<Self, String> {
        let mut parsed = Vec::new();
        for rule in rules {
            match rule.as_str() {
                "DEFAULT" => parsed.extend(default_realm.clone().map(|realm| Rule::Default { realm })),
                _ => {
                    let mapping = Mapping::parse(rule).map_err(|why| format!("Invalid rule: {rule}: {why}"))?;
                    parsed.push(Rule::Mapping(Box::new(mapping)));
                }
            }
        }
        if parsed.is_empty() {
            return Err("no rule can apply to any principal; DEFAULT needs a default_realm in krb5.conf".into());
        }
        Ok(Self(parsed))
    }

    /// The user for `name@REALM` or `name/instance@REALM`.
    pub(crate) fn short_name(&self, principal: &str) -> Result<String, String> {
        let (name, realm) = principal.split_once('@').ok_or("the principal has no realm")?;
        let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
        // An escaped separator must not be taken for a real one.
        if parts.len() > 3 || realm.contains(['/', '@']) || principal.contains('\\') {
            return Err("the principal is neither name@REALM nor name/instance@REALM".into());
        }
        for rule in &self.0 {
            let user = match rule {
                Rule::Default { realm: default } => (realm == default).then(|| parts[1].to_owned()),
                Rule::Mapping(mapping) => mapping.apply(&parts)?,
            };
            match user {
                None => {}
                Some(user) if user.is_empty() || user.contains(['/', '@']) => {
                    return Err(format!("sasl.kerberos.principal.to.local.rules gives the non-simple name '{user}'"));
                }
                Some(user) => return Ok(user),
            }
        }
        Err("no rule of sasl.kerberos.principal.to.local.rules applies".into())
    }
}

impl Mapping {
    fn parse(text: &str) -> Result<Self, String> {
        const SYNTAX: &str = "expected DEFAULT or RULE:[n:format](filter)s/pattern/replacement/[g][/L|/U]";
        let (head, mut rest) = text.strip_prefix("RULE:[").and_then(|text| text.split_once(']')).ok_or(SYNTAX)?;
        let (components, format) = head.split_once(':').ok_or(SYNTAX)?;
        let components = components.parse().map_err(|_| SYNTAX)?;
        let (mut filter, mut substitution) = (None, None);
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|text| text.split_once(')')) {
            (filter, rest) = (Some(JavaRegex::of_rule(pattern, "").map_err(|error| error.to_string())?), after);
        }
        if let Some((pattern, after)) = rest.strip_prefix("s/").and_then(|text| text.split_once('/')) {
            let (replacement, flags) = after.split_once('/').ok_or(SYNTAX)?;
            let matches_max = if flags.starts_with('g') { usize::MAX } else { 1 };
            let pattern = JavaRegex::of_rule(pattern, replacement).map_err(|error| error.to_string())?;
            substitution = Some(Substitution { pattern, replacement: replacement.into(), matches_max });
            rest = flags.strip_prefix('g').unwrap_or(flags);
        }
        let change_case: fn(&str) -> String = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(SYNTAX.into()),
        };
        Ok(Self { components, format: format.into(), filter, substitution, change_case })
    }

    /// `parts` are the realm (`$0`) and the components.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, String> {
        if parts.len() - 1 != self.components {
            return Ok(None);
        }
        let mut pieces = self.format.split('$');
        let mut name = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (digits, literal) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
            let part = digits.parse::<usize>().ok().and_then(|index| parts.get(index));
            name.push_str(part.ok_or_else(|| {
                format!("${digits} in the rule's format {} is not a component of the principal", self.format)
            })?);
            name.push_str(literal);
        }
        if let Some(filter) = &self.filter
            && !filter.matches(&name).map_err(|error| error.to_string())?
        {
            return Ok(None);
        }
        if let Some(Substitution { pattern, replacement, matches_max }) = &self.substitution {
            name = pattern.replace(&name, replacement, *matches_max).map_err(|error| error.to_string())?;
        }
        Ok(Some((self.change_case)(&name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    fn short_name(rules: &str, principal: &str) -> Result<String, String> {
        Rules::parse(&rules.split(',').map(Into::into).collect::<Vec<_>>(), Some("R".into()))?.short_name(principal)
    }

    fn seeded() -> StdRng {
        let seed = corelog_base::test_support::seed();
        StdRng::seed_from_u64(seed)
    }

    #[test]
    fn malformed_principals_and_non_simple_names_are_refused() {
        for principal in ["a", "a@OTHER", "a/b/c@R", "a@R@R", r"a\/b@R", r"a\@R", "@R"] {
            assert!(short_name("DEFAULT", principal).is_err(), "{principal}");
        }
        for rules in ["RULE:[1:$1@$0],DEFAULT", "RULE:[1:$2],DEFAULT", "RULE:[1:$1]s/a//", "RULE:[1:$1]x", "default"] {
            assert!(short_name(rules, "a@R").is_err(), "{rules}");
        }
        assert!(Rules::parse(&["DEFAULT".into()], None).is_err());
    }

    #[test]
    fn random_rules_agree_with_a_model_without_regular_expressions() {
        let mut random = seeded();
        for _ in 0..300 {
            let mut pick = |choices: &[&'static str]| *choices.choose(&mut random).unwrap();
            let (name, instance, realm) = (pick(&["aBa", "ba", "äa"]), pick(&["", "/ha"]), pick(&["R", "S"]));
            let (count, format) = (pick(&["1", "2"]), pick(&["$1", "$1.$0", "$0$1$1", "$1@$0"]));
            let (prefix, repeat, case) = (pick(&["", "a", "R"]), pick(&["", "g"]), pick(&["", "/L", "U"]));
            let rules = format!("RULE:[{count}:{format}]({prefix}.*)s/(a)/<$1>/{repeat}{case},DEFAULT");
            let base = format.replace("$0", realm).replace("$1", name);
            let expected = if (count == "1") == instance.is_empty() && base.starts_with(prefix) {
                let replaced = base.replacen('a', "<a>", if repeat == "g" { 99 } else { 1 });
                (!base.contains('@')).then(|| match case {
                    "/L" => replaced.to_lowercase(),
                    "U" => replaced.to_uppercase(),
                    _ => replaced,
                })
            } else {
                (realm == "R").then(|| name.to_owned())
            };
            let principal = format!("{name}{instance}@{realm}");
            assert_eq!(short_name(&rules, &principal).ok(), expected, "{rules} for {principal}");
        }
    }

    #[test]
    fn damaged_rules_give_an_error_or_a_simple_name() {
        let mut random = seeded();
        let sound: Vec<char> = r"RULE:[2:$1ä$2@$0](.*@R)s/(\w)@R/$1/g/L".chars().collect();
        for _ in 0..500 {
            let mut rule = sound.clone();
            rule[random.random_range(0..sound.len())] = *sound.choose(&mut random).unwrap();
            rule.truncate(random.random_range(0..2 * sound.len()));
            let user = short_name(&String::from_iter(rule), "a/b@R");
            assert!(!user.is_ok_and(|user| user.is_empty() || user.contains(['/', '@'])));
        }
    }
}
