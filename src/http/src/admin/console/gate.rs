//! From where the console can be used (pure). Checking Host stops DNS rebinding; checking Origin stops other sites.

use super::{Error, Head, Result};
use crate::admin::hosts::own_names;
use corelog_config::{Config, ConsoleConfig};
use std::net::IpAddr;

const LOCAL_ONLY: &str = "The console shows records, so by default it is served only on an admin listener that is \
    bound to a loopback address, as localhost, and without a proxy. To serve it here, set corelog.console.enable=true.";

pub enum Gate {
    /// With the reason.
    Closed(&'static str),
    /// For browsers on this machine.
    Local,
    /// By any IP address, and by these names.
    Open(Vec<String>),
}

impl Gate {
    pub fn new(node: &Config, console: &ConsoleConfig, bound_to: IpAddr) -> Self {
        match console.enabled {
            Some(false) => Self::Closed("The console is turned off by corelog.console.enable=false."),
            None if bound_to.to_canonical().is_loopback() => Self::Local,
            // It was opened for scrapers and probes, which must not gain access to records.
            None => Self::Closed(LOCAL_ONLY),
            Some(true) => Self::Open(own_names(node, console)),
        }
    }

    /// Other sites may link to the page, but not call the API.
    pub fn check(&self, head: &Head, is_api: bool) -> Result<()> {
        let (authority, host) = (head.authority.as_str(), head.host.as_str());
        let address = host.parse::<IpAddr>().ok();
        let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
        let is_own =
            |origin: &str| origin.strip_prefix("http://").or(origin.strip_prefix("https://")) == Some(authority);
        Err(Error::forbidden(match self {
            Self::Closed(reason) => *reason,
            Self::Local if !is_local || head.is_proxied => LOCAL_ONLY,
            Self::Open(names) if !is_local && address.is_none() && !names.iter().any(|name| name == host) => {
                "The console is not served under this host name. Add the name to corelog.console.hosts."
            }
            _ if !head.origin.as_deref().is_none_or(is_own) || (is_api && head.is_cross_origin) => {
                "Requests from other origins are refused. A proxy must pass the Host header on unchanged."
            }
            _ if head.is_post && !head.is_json => "A POST request needs Content-Type: application/json.",
            _ => return Ok(()),
        }))
    }
}
