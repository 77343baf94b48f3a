//! Confluent's REST API: the query or change that a request stands for (pure).

use crate::http_server::query_parameter;
use corelog_registry::{
    Change, Config, DEFAULT_CONTEXT, Error, Guid, Mode, Options, Part, Query, SchemaRequest, Shown, VersionNumber,
    check_body, code, names,
};
use http::Method;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;

type Result<T> = std::result::Result<T, Error>;

const VERSION: &str = concat!(r#"{"version":""#, env!("CARGO_PKG_VERSION"), r#"","commitId":"corelog"}"#);

#[derive(Debug)]
pub enum Route {
    /// With its response.
    Fixed(&'static str),
    /// The ids of the Kafka cluster and of the registry.
    ClusterIds,
    Query(Query, Options),
    Change(Change),
}

/// A request, after the prefix `/contexts/NAME` of its path.
struct Request<'a> {
    method: &'a str,
    /// From that prefix.
    context: Option<String>,
    query: &'a str,
    body: &'a [u8],
}

pub fn parse(method: &Method, path: &str, query: &str, body: &[u8]) -> Result<Route> {
    // A subject may contain an encoded slash, so the path is split first.
    let segments = path.split('/').filter(|segment| !segment.is_empty()).map(|it| percent_decode_str(it).decode_utf8());
    let segments: Vec<_> =
        segments.collect::<std::result::Result<_, _>>().map_err(|_| Error::new(400, "The path is not UTF-8."))?;
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let (context, segments) = match &segments[..] {
        ["contexts", name, rest @ ..] if !rest.is_empty() => (Some(context_name(name)), rest),
        all => (None, all),
    };
    let request = Request { method, context, query, body };
    match segments {
        ["subjects", subject, rest @ ..] => request.subject(request.qualified(subject), rest),
        ["schemas", rest @ ..] if method == "GET" => request.schemas(rest),
        [setting @ ("config" | "mode")] => request.setting(setting, None),
        [setting @ ("config" | "mode"), scope] => request.setting(setting, Some(scope)),
        _ => request.other(segments),
    }
}

fn context_name(given: &str) -> String {
    let name = given.trim_matches(':');
    format!(".{}", name.strip_prefix('.').unwrap_or(name))
}

fn version_number(text: &str) -> Result<VersionNumber> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(VersionNumber::Exact(number)),
        Ok(-1) => Ok(VersionNumber::Latest),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(VersionNumber::Latest),
        _ => {
            let message =
                format!("The specified version '{text}' is not valid: it must be from 1 to 2^31-1, or \"latest\".");
            Err(Error::new(code::INVALID_VERSION, message))
        }
    }
}

fn not_found() -> Error {
    Error::new(404, "HTTP 404 Not Found")
}

fn wrong_method() -> Error {
    Error::new(405, "HTTP 405 Method Not Allowed")
}

impl Request<'_> {
    fn subject(&self, subject: String, rest: &[&str]) -> Result<Route> {
        let change = |change| Ok(Route::Change(change));
        self.query(match (self.method, rest) {
            ("POST", []) => Query::Lookup { subject, request: self.schema()? },
            ("DELETE", []) => return change(Change::DeleteSubject { subject, permanent: self.flag("permanent")? }),
            ("GET", ["versions"]) => Query::Versions { subject },
            ("POST", ["versions"]) => {
                let mut request = self.schema()?;
                request.response_format = self.text("format")?;
                return change(Change::Register { subject, request, normalize: self.flag("normalize")? });
            }
            ("GET", ["versions", number]) => {
                Query::Version { subject, number: version_number(number)?, part: Part::Whole }
            }
            ("DELETE", ["versions", number]) => {
                let (number, permanent) = (version_number(number)?, self.flag("permanent")?);
                return change(Change::DeleteVersion { subject, number, permanent });
            }
            ("GET", ["versions", number, "schema"]) => {
                Query::Version { subject, number: version_number(number)?, part: Part::Text }
            }
            ("GET", ["versions", number, "referencedby"]) => {
                Query::ReferencedBy { subject, number: version_number(number)? }
            }
            ("POST", ["versions", _, "tags"]) => {
                return Err(Error::unsupported("Editing tags", "Register the schema with its tags"));
            }
            ("GET", ["metadata"]) => {
                let (keys, values) = (self.all("key")?, self.all("value")?);
                if keys.len() != values.len() {
                    return Err(Error::new(400, "Each parameter key needs one parameter value."));
                }
                let properties = keys.into_iter().zip(values).collect();
                Query::WithMetadata { subject, properties }
            }
            (_, [] | ["versions" | "metadata"] | ["versions", _]) => return Err(wrong_method()),
            _ => return Err(not_found()),
        })
    }

    fn schemas(&self, rest: &[&str]) -> Result<Route> {
        let by_id = |id: &str, part| {
            let scope = self.qualified(&self.text("subject")?.unwrap_or_default());
            Ok::<_, Error>(Query::ById { id: id.parse().map_err(|_| not_found())?, scope, part })
        };
        let by_guid = |guid: &str, part| {
            let not_found = || Error::new(code::SCHEMA_NOT_FOUND, "Schema not found: the guid is not a UUID.");
            Guid::parse(guid).map(|guid| Query::ByGuid { guid, part }).ok_or_else(not_found)
        };
        self.query(match rest {
            [] => {
                for name in ["resourceType", "associationType", "lifecycle"] {
                    if self.text(name)?.is_some() {
                        return Err(Error::unsupported(name, "The registry has no associations"));
                    }
                }
                Query::Schemas {
                    prefix: self.prefix()?,
                    latest_only: self.flag("latestOnly")?,
                    with_aliases: self.flag("aliases")?,
                    rule_type: self.text("ruleType")?,
                }
            }
            ["types"] => return Ok(Route::Fixed(r#"["JSON","PROTOBUF","AVRO"]"#)),
            ["ids", id] => by_id(id, if self.flag("fetchMaxId")? { Part::WithMaxId } else { Part::Whole })?,
            ["ids", id, "schema"] => by_id(id, Part::Text)?,
            ["ids", id, "subjects"] => by_id(id, Part::Subjects)?,
            ["ids", id, "versions"] => by_id(id, Part::Versions)?,
            ["guids", guid] => by_guid(guid, Part::Whole)?,
            ["guids", guid, "ids"] => by_guid(guid, Part::Ids)?,
            _ => return Err(not_found()),
        })
    }

    fn setting(&self, setting: &str, given_scope: Option<&str>) -> Result<Route> {
        let scope = self.qualified(given_scope.unwrap_or_default());
        let inherits = given_scope.is_none() || scope.is_empty() || self.flag("defaultToGlobal")?;
        Ok(Route::Change(match (self.method, setting) {
            ("GET", "config") => return self.query(Query::Config { scope, inherits }),
            ("GET", _) => return self.query(Query::Mode { scope, inherits }),
            ("PUT", "config") => Change::SetConfig { scope, config: Config::of_request(&self.json()?)? },
            ("PUT", _) => match self.json::<Value>()?.get("mode") {
                Some(Value::Null) => Change::DeleteMode { scope },
                mode => {
                    let mode = Mode::parse(mode.and_then(Value::as_str).unwrap_or_default())?;
                    Change::SetMode { scope, mode, force: self.flag("force")? }
                }
            },
            ("DELETE", "config") => Change::DeleteConfig { scope },
            ("DELETE", _) if self.flag("recursive")? => Change::DeleteModes { scope },
            ("DELETE", _) => Change::DeleteMode { scope },
            _ => return Err(wrong_method()),
        }))
    }

    fn other(&self, segments: &[&str]) -> Result<Route> {
        match (self.method, segments) {
            ("GET" | "POST", []) => Ok(Route::Fixed("{}")),
            ("GET", ["subjects"]) => self.query(Query::Subjects { prefix: self.prefix()? }),
            ("GET", ["contexts"]) => {
                self.query(Query::Contexts { prefix: self.text("contextPrefix")?.unwrap_or_default() })
            }
            ("GET", ["v1", "metadata", "id"]) => Ok(Route::ClusterIds),
            ("GET", ["v1", "metadata", "version"]) => Ok(Route::Fixed(VERSION)),
            ("DELETE", ["contexts", name]) => {
                Ok(Route::Change(Change::DeleteContext { scope: names::qualify(&context_name(name), "") }))
            }
            ("POST", ["compatibility", "subjects", subject, "versions", number @ ..]) if number.len() <= 1 => {
                let number = number.first().map(|number| version_number(number)).transpose()?;
                let (subject, request, verbose) = (self.qualified(subject), self.schema()?, self.flag("verbose")?);
                self.query(Query::Compatibility { subject, number, request, verbose })
            }
            // Serializers ask for a topic's associations first, and name the subject after the topic if it has none.
            ("GET", ["associations", "resources" | "subjects", ..]) => Ok(Route::Fixed("[]")),
            (_, [] | ["subjects" | "contexts" | "schemas"]) => Err(wrong_method()),
            _ => Err(not_found()),
        }
    }

    fn query(&self, query: Query) -> Result<Route> {
        let number = |name: &str| {
            let number = self.text(name)?.map(|text| text.parse::<i64>()).transpose();
            let number = number.map_err(|_| Error::new(400, format!("The parameter {name} must be a number.")))?;
            Ok::<_, Error>(number.and_then(|number| usize::try_from(number).ok()))
        };
        let negates_deleted = self.flag("deletedAsNegative")?;
        let options = Options {
            shown: match (self.flag("deletedOnly")?, self.flag("deleted")? || negates_deleted) {
                (true, _) => Shown::Deleted,
                (false, true) => Shown::All,
                (false, false) => Shown::Live,
            },
            offset: number("offset")?.unwrap_or(0),
            limit: number("limit")?.filter(|limit| *limit > 0),
            format: self.text("format")?,
            negates_deleted,
            qualifies_references: self.text("referenceFormat")?.is_some_and(|it| it.eq_ignore_ascii_case("qualified")),
            finds_tags: self.text("findTags")?.is_some(),
            normalize: self.flag("normalize")?,
        };
        Ok(Route::Query(query, options))
    }

    fn qualified(&self, name: &str) -> String {
        names::qualify(self.context.as_deref().unwrap_or(DEFAULT_CONTEXT), name)
    }

    /// Without a prefix or a context, all contexts. An empty prefix means the default context.
    fn prefix(&self) -> Result<String> {
        let given = parameter(self.query, "subjectPrefix")?.unwrap_or_else(|| ":*:".to_owned());
        Ok(if self.context.is_some() { self.qualified(given.strip_prefix(":*:").unwrap_or(&given)) } else { given })
    }

    /// `None` also for an empty value.
    fn text(&self, name: &str) -> Result<Option<String>> {
        Ok(parameter(self.query, name)?.filter(|text| !text.is_empty()))
    }

    fn all(&self, name: &str) -> Result<Vec<String>> {
        self.query.split('&').filter_map(|pair| parameter(pair, name).transpose()).collect()
    }

    fn flag(&self, name: &str) -> Result<bool> {
        Ok(self.text(name)?.is_some_and(|text| text.eq_ignore_ascii_case("true")))
    }

    fn schema(&self) -> Result<SchemaRequest> {
        let request: SchemaRequest = self.json()?;
        request.check_size().map(|()| request)
    }

    fn json<T: DeserializeOwned>(&self) -> Result<T> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(self.body);
        if !body.trim_ascii_start().starts_with(b"{") {
            let status = if body.trim_ascii().is_empty() { 422 } else { 400 };
            return Err(Error::new(status, "The request's body must be a JSON object in UTF-8."));
        }
        check_body(body)?;
        serde_json::from_slice(body)
            .map_err(|error| Error::new(400, format!("The request's body is not valid: {error}.")))
    }
}

fn parameter(query: &str, name: &str) -> Result<Option<String>> {
    query_parameter(query, name)
        .map_err(|_| Error::new(400, format!("The parameter {name} is not percent-encoded UTF-8.")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn a_path_is_split_before_it_is_decoded_and_its_prefix_names_the_context() {
        for (path, expected) in [
            ("/subjects/a%2Fb+c/versions/", "a/b+c"),
            ("/contexts/x/subjects/a/versions", ":.x:a"),
            ("/contexts/.x/subjects/:.y:a/versions", ":.y:a"),
            ("/contexts/:.:/subjects/a/versions", "a"),
        ] {
            let route = parse(&Method::GET, path, "", b"");
            assert!(
                matches!(&route, Ok(Route::Query(Query::Versions { subject }, _)) if subject == expected),
                "{route:?}"
            );
        }
    }

    #[test]
    fn a_body_with_too_many_values_is_refused_before_it_is_parsed() {
        let values = r#"{"":0},"#.repeat(10_000);
        // It is cut short, which the parser would answer with 400.
        let body = format!(r#"{{"schema":"\\","metadata":[{values}"#);
        for (method, path) in [(Method::POST, "/subjects/s"), (Method::PUT, "/config"), (Method::PUT, "/mode")] {
            assert_eq!(parse(&method, path, "", body.as_bytes()).unwrap_err().code, code::TOO_LARGE);
        }
        let references = vec![serde_json::json!({ "name": "a", "subject": "b", "version": 1 }); 1000];
        let body = serde_json::json!({ "schema": format!("\"{values}"), "references": references });
        assert!(parse(&Method::POST, "/subjects/s", "", body.to_string().as_bytes()).is_ok());
    }

    #[test]
    fn any_request_is_a_route_or_a_client_error() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        let words = "subjects versions schemas ids guids config mode contexts compatibility metadata latest -1 0 \
                     2147483648 %ff % : :. :.: é";
        let words: Vec<_> = words.split(' ').collect();
        let deep = format!(r#"{{"metadata":{}"#, "[".repeat(10_000));
        let bodies = ["", "{}", "[]", r#"{"schema":1}"#, r#"{"mode":[]}"#, r#"{"compatibility":"x"}"#, &deep];
        for _ in 0..5000 {
            let count = random.random_range(0..6);
            let path: Vec<_> = (0..count).map(|_| *words.choose(&mut random).unwrap()).collect();
            let query = format!("limit={0}&subject={0}&key={0}", words.choose(&mut random).unwrap());
            let method = [Method::GET, Method::POST, Method::PUT, Method::DELETE].choose(&mut random).unwrap();
            let route = parse(method, &path.join("/"), &query, bodies.choose(&mut random).unwrap().as_bytes());
            assert!(route.is_ok() || route.is_err_and(|error| error.status() / 100 == 4), "seed {seed}");
        }
    }
}
