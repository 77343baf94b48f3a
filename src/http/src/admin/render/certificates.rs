//! The certificates of the listeners that use TLS.

use crate::admin::text::{Kind, Text};
use corelog_security::tls::{CertificateInfo, TlsListeners};
use std::collections::BTreeMap;

/// What a scrape shows of them.
#[derive(Default)]
pub struct CertificateFacts {
    /// By listener, store and subject.
    expiry: BTreeMap<(String, &'static str, String), i64>,
    failed_reloads: u64,
}

impl CertificateFacts {
    /// As they are in use now.
    pub fn of(listeners: &TlsListeners) -> Self {
        let mut expiry = BTreeMap::new();
        for (listener, tls) in listeners.all() {
            let mut add = |store, one: &CertificateInfo, pick: fn(i64, i64) -> i64| {
                let known = expiry.entry((listener.clone(), store, one.subject.clone())).or_insert(one.not_after);
                *known = pick(*known, one.not_after);
            };
            tls.chains.iter().flatten().for_each(|one| add("keystore", one, i64::min));
            // A renewed authority stands beside its predecessor for a while.
            tls.trusted.iter().for_each(|one| add("truststore", one, i64::max));
        }
        Self { expiry, failed_reloads: listeners.failed_reloads() }
    }

    /// All of it.
    pub fn write(&self, out: &mut Text) {
        let help = "Expiry time of a certificate in use, in seconds since the Unix epoch.";
        let mut family = out.family("corelog_tls_certificate_expiry_timestamp_seconds", Kind::Gauge, help);
        for ((listener, store, subject), not_after) in &self.expiry {
            family.sample(&[("listener", listener), ("store", store), ("subject", subject)], not_after);
        }
        let help = "Changed key stores or trust stores that were refused; the previous certificates stayed in use.";
        out.counter("corelog_tls_reload_failures_total", help, self.failed_reloads);
    }
}
