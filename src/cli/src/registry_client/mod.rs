//! A blocking client of a schema registry with Confluent's REST API, configured by Confluent's client properties.

mod definition;
mod endpoint;

pub use definition::{Definition, SchemaReference};

use corelog_ring::plain::{pause, stopped};
use endpoint::Endpoint;
use http::{Method, Request};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The property with the registry's URLs.
pub const URL_KEY: &str = "schema.registry.url";
/// As in Confluent's scripts.
pub const DEFAULT_URL: &str = "http://localhost:8081";

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const RESPONSE_BYTES_MAX: u64 = 128 << 20;
/// Before each round over the URLs. Together they outlast the election of a leader.
const PAUSES_MS: [u64; 5] = [0, 100, 400, 1000, 2000];

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegistryError {
    /// The registry answered with an error.
    Refused {
        /// The HTTP status.
        status: u16,
        /// Confluent's `error_code`.
        code: u64,
        /// The registry's sentence.
        message: String,
    },
    /// There was no usable answer, or the properties are wrong.
    Failed(String),
}

impl std::fmt::Display for RegistryError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Refused { status: 401, message, .. } => {
                write!(f, "{message} (HTTP 401). Set basic.auth.user.info=USER:PASSWORD or bearer.auth.token")
            }
            Self::Refused { code, message, .. } => write!(f, "{message} (error code {code})"),
            Self::Failed(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for RegistryError {}

/// The registry's URLs, with their credentials.
pub struct RegistryClient {
    /// The one that answered last comes first.
    endpoints: Vec<Endpoint>,
}

impl std::fmt::Debug for RegistryClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.endpoints.iter().map(|endpoint| &endpoint.url)).finish()
    }
}

impl RegistryClient {
    /// Does not connect yet.
    pub fn new(properties: &BTreeMap<String, String>) -> Result<Self, RegistryError> {
        let urls = properties.get(URL_KEY).map_or(DEFAULT_URL, String::as_str);
        let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
        let endpoints = urls.map(|url| Endpoint::new(url, properties)).collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            Err(RegistryError::Failed(format!("{URL_KEY} is empty")))
        } else {
            Ok(Self { endpoints })
        }
    }

    /// `path` includes the query.
    pub fn get(&mut self, path: &str) -> Result<Value, RegistryError> {
        self.call(Method::GET, path, None)
    }

    /// Like [`Self::get`], with `None` for what the registry does not have.
    pub fn find(&mut self, path: &str) -> Result<Option<Value>, RegistryError> {
        match self.get(path) {
            Err(RegistryError::Refused { status: 404, .. }) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Tries again after a network or server error, so the request must be safe to repeat.
    pub fn call(&mut self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, RegistryError> {
        let body = body.map(Value::to_string);
        let mut failure = RegistryError::Failed(format!("{URL_KEY} is empty"));
        // After a signal there is still one round, for the calls that clean up.
        for pause_ms in PAUSES_MS.into_iter().take_while(|&ms| ms == 0 || !stopped()) {
            pause(Duration::from_millis(pause_ms));
            for _ in 0..self.endpoints.len() {
                let endpoint = &self.endpoints[0];
                failure = match send(endpoint, &method, path, body.as_deref()) {
                    Ok((status, text)) => match interpret(&endpoint.url, status, &text) {
                        Err(error) if status >= 500 || status == 429 => error,
                        answer => return answer,
                    },
                    Err(error) => {
                        let why = format!("Cannot reach the schema registry at {}: {error}", endpoint.url);
                        if matches!(error, ureq::Error::Timeout(_)) && self.endpoints.len() == 1 {
                            return Err(RegistryError::Failed(why));
                        }
                        RegistryError::Failed(why)
                    }
                };
                self.endpoints.rotate_left(1);
            }
        }
        Err(failure)
    }
}

fn send(endpoint: &Endpoint, method: &Method, path: &str, body: Option<&str>) -> Result<(u16, Vec<u8>), ureq::Error> {
    let mut request =
        Request::builder().method(method).uri(format!("{}{path}", endpoint.url)).header("Accept", MEDIA_TYPE);
    if let Some(authorization) = &endpoint.authorization {
        request = request.header("Authorization", authorization.as_str());
    }
    let mut response = match body {
        Some(body) => run(&endpoint.agent, request.header("Content-Type", MEDIA_TYPE).body(body)?),
        None => run(&endpoint.agent, request.body(())?),
    }?;
    Ok((response.status().as_u16(), response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?))
}

fn run(
    agent: &ureq::Agent,
    request: Request<impl ureq::AsSendBody>,
) -> Result<http::Response<ureq::Body>, ureq::Error> {
    agent.run(agent.configure_request(request).http_status_as_error(false).max_redirects(0).build())
}

fn interpret(url: &str, status: u16, body: &[u8]) -> Result<Value, RegistryError> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    match (status, json["message"].as_str()) {
        (200..300, _) if !json.is_null() || body.is_empty() => Ok(json),
        (400.., Some(message)) => {
            let code = json["error_code"].as_u64().unwrap_or(status.into());
            Err(RegistryError::Refused { status, code, message: message.to_owned() })
        }
        (401, None) => Err(RegistryError::Refused { status, code: 401, message: "Unauthorized".to_owned() }),
        _ => Err(RegistryError::Failed(format!("{url} does not answer like a schema registry (HTTP {status})"))),
    }
}

/// A subject as a segment of a path, or as the value of a parameter.
pub fn encoded(text: &str) -> impl std::fmt::Display + '_ {
    const RESERVED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(text, RESERVED)
}

/// The subject that `referenced` means in a schema of `subject`: an unqualified one is in the same context.
pub fn in_context_of(subject: &str, referenced: &str) -> String {
    match subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
        Some((context, _)) if !referenced.starts_with(":.") => format!(":.{context}:{referenced}"),
        _ => referenced.strip_prefix(":.:").unwrap_or(referenced).to_owned(),
    }
}
