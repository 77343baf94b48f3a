//! Scraping one node.

use super::diagnosis::Diagnosis;
use super::metrics::{Change, Metrics};
use super::usage::Usage;
use crate::control::LOCAL_TOKEN;
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_base::Instant;
use corelog_config::{AdminAccess, Config, LOCAL_TOKEN_HEADER, SecuritySettings};
use corelog_ring::clock;
use corelog_ring::process::control;
use corelog_security::http;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use zeroize::Zeroizing;

const TIMEOUT: Duration = Duration::from_secs(5);
const SCRAPE_BYTES_MAX: u64 = 64 << 20;

type Response = ureq::http::Response<ureq::Body>;

pub struct Source {
    url: String,
    agent: ureq::Agent,
    authorization: Option<Zeroizing<String>>,
    previous: Option<(Instant, Metrics)>,
}

impl Source {
    pub fn new(address: &str, properties: &BTreeMap<String, String>) -> Result<Self, String> {
        if address.contains('@') {
            return Err("--admin-server takes no credentials: put them in the file of --command-config".into());
        }
        let scheme = match () {
            () if address.contains("://") => "",
            () if properties.keys().any(|key| key.starts_with("ssl.")) => "https://",
            () => "http://",
        };
        let url = format!("{scheme}{}/metrics", address.trim_end_matches('/').trim_end_matches("/metrics"));
        let user = properties.get("corelog.admin.user").map_or("admin", |user| user.trim());
        let basic = properties.get("corelog.admin.password").map(|password| (user, password.trim()));
        let names_token = properties.get("corelog.admin.names.token").filter(|_| basic.is_none());
        let token = properties.get("corelog.admin.token").or(names_token).map(|token| token.trim());
        Self::at(url, authorization(token, basic), &SecuritySettings::of_properties(properties))
    }

    /// The admin listener of a node on this machine, with that node's own credentials and trust store.
    pub fn of_node(config: &Config) -> Result<Self, String> {
        let mut listener = config.admin_listener.clone().ok_or("corelog.admin.listener is disabled")?;
        let AdminAccess { token, basic, tls, .. } = AdminAccess::of(&config.settings);
        if listener.host.is_empty() || listener.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            // A certificate is issued for the advertised name.
            let advertised = config.listeners.advertised.first().filter(|_| tls.is_some());
            listener.host = advertised.map_or("127.0.0.1", |it| &it.host).to_owned();
        }
        let url = format!("{}://{listener}/metrics", if tls.is_some() { "https" } else { "http" });
        let tls = tls.unwrap_or_else(|| SecuritySettings::of_properties(&BTreeMap::<String, String>::new()));
        Self::at(url, authorization(token, basic), &tls)
    }

    fn at(url: String, authorization: Option<Zeroizing<String>>, tls: &SecuritySettings) -> Result<Self, String> {
        let agent = http::agent(&url, tls, TIMEOUT).map_err(|error| error.to_string())?;
        Ok(Self { url, agent, authorization, previous: None })
    }

    /// The text of `/metrics`, from any server.
    pub fn text(&mut self) -> std::io::Result<String> {
        self.scrape().map_err(|error| std::io::Error::other(self.explain(&error)))
    }

    /// Whether the node answers.
    pub fn probe(&self) -> Result<(), String> {
        self.get(&self.url).map(drop).map_err(|error| self.explain(&error))
    }

    /// What changed since the previous call.
    pub fn poll(&mut self) -> Result<Change, String> {
        let (previous, at) = (self.previous.take(), clock::mono());
        let now = Metrics::parse(&self.scrape().map_err(|error| self.explain(&error))?);
        if now.started().is_none() {
            return Err(format!("{} does not serve the metrics of corelog", self.url));
        }
        self.previous = Some((at, now.clone()));
        let same_process = previous.filter(|(_, before)| before.started() == now.started());
        Ok(Change { now, before: same_process.map(|(then, before)| (at.since(then), before)) })
    }

    /// `None` from a node that is starting, or of an older release.
    pub fn diagnosis(&self) -> Option<Diagnosis> {
        self.json("diagnosis")
    }

    /// Also `None` from a controller, and where names are hidden.
    pub fn usage(&self) -> Option<Usage> {
        self.json("usage")
    }

    fn json<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        self.previous.as_ref()?;
        let text = self.get(&format!("{}/{path}", self.url.trim_end_matches("/metrics"))).and_then(read).ok()?;
        serde_json::from_str(&text).ok()
    }

    fn scrape(&mut self) -> Result<String, ureq::Error> {
        let response = self.get(&self.url)?;
        let source = response.headers().get(LOCAL_TOKEN_HEADER).and_then(|it| str::from_utf8(it.as_bytes()).ok());
        let Some((address, token)) = source.and_then(ask_for_local_token) else { return read(response) };
        // Without TLS anybody may have answered, so the token goes only to the address that the node itself has named.
        if !self.url.starts_with("https://") {
            self.url = format!("http://{address}/metrics");
        }
        self.authorization = authorization(Some(&token), None);
        self.get(&self.url).and_then(read)
    }

    fn get(&self, url: &str) -> Result<Response, ureq::Error> {
        let mut request = self.agent.get(url);
        if let Some(authorization) = &self.authorization {
            request = request.header("Authorization", authorization.as_str());
        }
        request.call()
    }

    fn explain(&self, error: &ureq::Error) -> String {
        let advice = match error {
            ureq::Error::StatusCode(401) => "Set corelog.admin.token or corelog.admin.password in --command-config",
            _ => "Check that the node runs, and that --admin-server is its corelog.admin.listener",
        };
        format!("Cannot read {}: {error}. {advice}", self.url)
    }
}

fn read(mut response: Response) -> Result<String, ureq::Error> {
    response.body_mut().with_config().limit(SCRAPE_BYTES_MAX).read_to_string()
}

/// `source` is the value of [`LOCAL_TOKEN_HEADER`]. `None` on another machine, and for a user other than root or the node's.
fn ask_for_local_token(source: &str) -> Option<(SocketAddr, Zeroizing<String>)> {
    let (process_id, dir) = source.split_once(' ')?;
    let answer =
        Zeroizing::new(control::request(Path::new(dir), &format!("{LOCAL_TOKEN}{process_id}"), TIMEOUT).ok()?.0);
    let (address, token) = answer.split_once(' ')?;
    Some((address.parse().ok()?, Zeroizing::new(token.to_owned())))
}

fn authorization(token: Option<&str>, basic: Option<(&str, &str)>) -> Option<Zeroizing<String>> {
    let encode = |(user, password)| format!("Basic {}", BASE64_STANDARD.encode([user, password].join(":")));
    token.map(|token| format!("Bearer {token}")).or_else(|| basic.map(encode)).map(Zeroizing::new)
}
