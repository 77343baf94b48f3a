//! What a service with logins of its own takes from the node's listeners, so that it is never more open than they are.

use super::{Client, LocalNode};
use corelog_config::{ListenerConfig, SecuritySettings};
use corelog_protocol::ApiKey;
use corelog_security::acl::Operation;
use corelog_security::sasl::SaslListener;
use std::sync::Arc;

impl LocalNode {
    /// Whether the node has an authorizer, or a listener that authenticates. `ssl.client.auth` can change while it runs.
    pub fn has_access_control(&self) -> bool {
        let authenticates = |it: &ListenerConfig| it.protocol.uses_sasl() || self.requires_certificate(it);
        self.shared().config.authorizer.is_some() || self.listeners().iter().any(authenticates)
    }

    /// The SASL listener `configured`, or the first one for clients, unless a password alone does not open that.
    pub fn login_listener(&self, configured: Option<&str>) -> Option<&Arc<SaslListener>> {
        let shared = self.shared();
        if let Some(name) = configured {
            return shared.sasl.listener(name);
        }
        let with_sasl = self.listeners().iter().filter(|listener| listener.protocol.uses_sasl());
        let first = with_sasl.min_by_key(|listener| listener.name == shared.config.listeners.inter_broker)?;
        shared.sasl.listener(&first.name).filter(|_| !self.requires_certificate(first))
    }

    fn listeners(&self) -> &[ListenerConfig] {
        let listeners = &self.shared().config.listeners;
        if self.is_controller() { &listeners.controller } else { &listeners.broker }
    }

    fn requires_certificate(&self, listener: &ListenerConfig) -> bool {
        const KEY: &str = "ssl.client.auth";
        listener.protocol.uses_tls() && {
            let settings = SecuritySettings::of_live_listener(&self.live(), &listener.name);
            // SASL_SSL honours only the listener's own key (KIP-684).
            let applies = !listener.protocol.uses_sasl() || settings.is_prefixed(KEY);
            applies && settings.text(KEY).is_some_and(|value| value.eq_ignore_ascii_case("required"))
        }
    }
}

impl Client<'_> {
    /// Writes to the audit log that the service itself has refused the user access to a resource.
    pub fn report_denial(&self, api_key: ApiKey, operation: Operation, resource_type: &'static str, name: &str) {
        self.context(api_key, 0).audit_denial(operation.name(), resource_type, name);
    }
}
