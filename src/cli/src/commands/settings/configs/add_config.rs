//! The argument of `--add-config`: `k1=v1,k2=[v1,v2]`.

use corelog_config::value::java_trim;

const MALFORMED: &str = "requirement failed: Invalid entity config: all configs to be added must be in the format \
    \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.";

/// The keys and values, in order. Brackets around a value protect its commas and equals signs.
///
/// # Errors
/// A sentence that shows no value, since values may be passwords. Kafka's tool deletes a bracket inside a value, or
/// fails on it. Here it is always refused, so that nothing is stored but what was typed.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut pairs = outside_brackets(text, ',');
    while pairs.len() > 1 && pairs.pop_if(|pair| pair.is_empty()).is_some() {}
    pairs.into_iter().map(pair).collect()
}

fn pair(text: &str) -> Result<(String, String), String> {
    let [key, value] = outside_brackets(text, '=')[..] else { return Err(MALFORMED.into()) };
    let (key, mut value) = (java_trim(key), java_trim(value));
    while let Some(inside) = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        value = java_trim(inside);
    }
    if value.contains(['[', ']']) {
        return Err(format!(
            "The value of {key} contains a square bracket, which --add-config takes only around a whole value. Put \
             the line {key}=VALUE, without enclosing brackets, into a properties file and use --add-config-file."
        ));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// Splits at each `sign` that is not in brackets.
fn outside_brackets(text: &str, sign: char) -> Vec<&str> {
    let mut depth = 0_usize;
    text.split(|c| {
        match c {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        c == sign && depth == 0
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        Ok(parse(text)?.into_iter().map(|(key, value)| format!("{key}:{value}")).collect())
    }

    #[test]
    fn brackets_hold_values_together() {
        assert_eq!(read("a=1, b = 2,").unwrap(), ["a:1", "b:2"]);
        assert_eq!(read("a=[1,2],b=,c=[[3]],d=[]").unwrap(), ["a:1,2", "b:", "c:3", "d:"]);
        assert_eq!(read("S=[iterations=8192,password=x]").unwrap(), ["S:iterations=8192,password=x"]);
        for malformed in ["", "a", "a=1=2", "a=1,,b=2"] {
            assert_eq!(read(malformed), Err(MALFORMED.into()), "{malformed}");
        }
    }

    #[test]
    fn a_bracket_inside_a_value_is_refused_without_showing_the_value() {
        for text in ["S=[password=k7[x]p]", "S=[password=k7]]", "S=[password=k7[]", "S=k7[0-9]", "S=[k7][b]"] {
            let error = read(text).unwrap_err();
            assert!(error.contains("--add-config-file") && !error.contains("k7"), "{text}: {error}");
        }
    }

    #[test]
    fn a_password_is_taken_as_typed_or_refused() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..5000 {
            let letters = ['a', '[', ']', ',', '=', '"', '\\', '\u{a0}'];
            let length = random.random_range(0..7);
            let password: String = (0..length).map(|_| letters.choose(&mut random).unwrap()).collect();
            match read(&format!("S=[password={password}]")) {
                Ok(pairs) if pairs.len() == 1 => assert_eq!(pairs[0], format!("S:password={password}"), "seed {seed}"),
                // `x],k=[y` is the syntax for a second key.
                _ => assert!(password.contains(['[', ']']), "seed {seed}"),
            }
        }
    }
}
