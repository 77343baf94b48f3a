//! Scraping one node.

use super::metrics::{Change, Metrics};
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_base::Instant;
use corelog_config::SecuritySettings;
use corelog_ring::clock;
use corelog_security::http;
use std::collections::BTreeMap;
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
        let basic = |password: &String| format!("Basic {}", BASE64_STANDARD.encode([user, password.trim()].join(":")));
        let bearer = properties.get("corelog.admin.token").map(|token| format!("Bearer {}", token.trim()));
        let authorization = bearer.or_else(|| properties.get("corelog.admin.password").map(basic)).map(Zeroizing::new);
        let agent = http::agent(&url, &SecuritySettings::of_properties(properties), TIMEOUT)
            .map_err(|error| error.to_string())?;
        Ok(Self { url, agent, authorization, previous: None })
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

    fn scrape(&self) -> Result<String, ureq::Error> {
        let mut request = self.agent.get(&self.url);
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
