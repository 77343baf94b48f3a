//! Scraping one node.

use super::diagnosis::Diagnosis;
use super::metrics::{Change, Metrics};
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_base::Instant;
use corelog_config::{AdminAccess, Config, SecuritySettings};
use corelog_ring::clock;
use corelog_security::http;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use zeroize::Zeroizing;

const TIMEOUT: Duration = Duration::from_secs(5);
const SCRAPE_BYTES_MAX: u64 = 64 << 20;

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
        let token = properties.get("corelog.admin.token").map(|token| token.trim());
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

    /// Whether the node answers.
    pub fn probe(&self) -> Result<(), String> {
        self.scrape().map(drop).map_err(|error| self.explain(&error))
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
        self.previous.as_ref()?;
        let text = self.get(&format!("{}/diagnosis", self.url.trim_end_matches("/metrics"))).ok()?;
        serde_json::from_str(&text).ok()
    }

    fn scrape(&self) -> Result<String, ureq::Error> {
        self.get(&self.url)
    }

    fn get(&self, url: &str) -> Result<String, ureq::Error> {
        let mut request = self.agent.get(url);
        if let Some(authorization) = &self.authorization {
            request = request.header("Authorization", authorization.as_str());
        }
        request.call()?.body_mut().with_config().limit(SCRAPE_BYTES_MAX).read_to_string()
    }

    fn explain(&self, error: &ureq::Error) -> String {
        let advice = match error {
            ureq::Error::StatusCode(401) => "Set corelog.admin.token or corelog.admin.password in --command-config",
            _ => "Check that the node runs, and that --admin-server is its corelog.admin.listener",
        };
        format!("Cannot read {}: {error}. {advice}", self.url)
    }
}

fn authorization(token: Option<&str>, basic: Option<(&str, &str)>) -> Option<Zeroizing<String>> {
    let encode = |(user, password)| format!("Basic {}", BASE64_STANDARD.encode([user, password].join(":")));
    token.map(|token| format!("Bearer {token}")).or_else(|| basic.map(encode)).map(Zeroizing::new)
}
