//! Names given as regular expressions (`org.apache.kafka.tools.filter.TopicFilter`).

use super::ToolError;
use corelog_base::pattern::PatternError;
use corelog_base::pattern::java::JavaRegex;

/// A pattern that a whole name must match; a comma means "or".
#[derive(Clone, Debug)]
pub struct Pattern(JavaRegex);

impl Pattern {
    /// Reads a list of expressions separated by commas, quotes and blanks left out.
    ///
    /// # Errors
    /// It is no regular expression of Java, or has no translation.
    pub fn list(raw: &str) -> Result<Self, ToolError> {
        let quotes = ['"', '\''];
        let text = raw.trim().replace(',', "|").replace(' ', "");
        Self::whole(text.trim_start_matches(quotes).trim_end_matches(quotes))
    }

    /// One expression as it is.
    ///
    /// # Errors
    /// As of [`Self::list`].
    pub fn whole(text: &str) -> Result<Self, ToolError> {
        JavaRegex::new(text).map(Self).map_err(|error| match error {
            PatternError::Invalid(_) => ToolError::Failed(format!("{text} is an invalid regex.")),
            error => ToolError::Failed(format!("{text} is an invalid regex: {error}.")),
        })
    }

    /// Whether it fits the whole name.
    ///
    /// # Errors
    /// It backtracks too much.
    pub fn matches(&self, name: &str) -> Result<bool, String> {
        self.0.matches(name).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_match_whole_names() {
        let table = [
            ("a", "a", true),
            ("a", "ab", false),
            ("a,b", "b", true),
            (" 'a.* , b\" ", "axx", true),
            ("a|b.c", "b.c", true),
            (".*", "", true),
            (r"\Qa.b\E", "a.b", true),
            ("(?!__).*", "__consumer_offsets", false),
        ];
        for (pattern, name, fits) in table {
            assert_eq!(Pattern::list(pattern).unwrap().matches(name).unwrap(), fits, "{pattern} {name}");
        }
        assert!(Pattern::list("a(").is_err() && Pattern::list("a)|(b").is_err());
    }
}
