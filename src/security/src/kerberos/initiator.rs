//! The client's side of GSSAPI.

use super::{NO_SECURITY_LAYER, SERVICE_NAME, after_security_layer, default_realm, keytab, service_name};
use crate::jaas::{JavaOptions, LoginModule};
use corelog_config::SecuritySettings;
use corelog_ring::gssapi::Context;

/// Who to log in as, and where the tickets come from.
pub struct Initiator {
    service: String,
    principal: Option<String>,
    /// Tried in this order, as by `Krb5LoginModule`.
    sources: Vec<TicketSource>,
}

/// `None` is the library's default.
struct TicketSource {
    cache: Option<String>,
    keytab: Option<String>,
}

/// One login in progress.
pub struct InitiatorExchange {
    context: Context,
    target: String,
    state: Awaiting,
}

enum Awaiting {
    Reply,
    Offer,
    Outcome,
}

impl Initiator {
    /// Reads the options of a `Krb5LoginModule`. Blocks.
    pub(crate) fn load(settings: &SecuritySettings, module: &LoginModule, java: &JavaOptions) -> Result<Self, String> {
        default_realm(java)?;
        let service = service_name(settings, module)?.ok_or_else(|| format!("{SERVICE_NAME} is not set"))?;
        let principal = module.option("principal");
        let mut sources = Vec::new();
        if module.flag("useTicketCache") {
            sources.push(TicketSource { cache: module.option("ticketCache").map(Into::into), keytab: None });
        }
        if let Some(principal) = principal.filter(|_| module.flag("useKeyTab")) {
            // The user's own ticket cache stays untouched.
            sources.push(TicketSource { cache: Some(format!("MEMORY:corelog-{principal}")), keytab: keytab(module)? });
        }
        if sources.is_empty() {
            return Err("Krb5LoginModule needs useTicketCache=true, or useKeyTab=true, keyTab and principal".into());
        }
        Ok(Self { service: service.into(), principal: principal.map(Into::into), sources })
    }

    /// Gets a ticket for the broker on `host` and returns the first message. May wait for the KDC.
    pub(crate) fn start(&self, host: &str) -> Result<(InitiatorExchange, Vec<u8>), String> {
        let target = format!("{}@{host}", self.service);
        let mut reasons = Vec::new();
        for TicketSource { cache, keytab } in &self.sources {
            let context = Context::initiator(self.principal.as_deref(), cache.as_deref(), keytab.as_deref());
            match context.and_then(|mut context| Ok((context.initiate(&target, &[])?.0, context))) {
                Ok((token, context)) => {
                    return Ok((InitiatorExchange { context, target, state: Awaiting::Reply }, token));
                }
                Err(reason) => reasons.push(format!("{}: {reason}", keytab.as_deref().unwrap_or("the ticket cache"))),
            }
        }
        Err(format!("No Kerberos ticket for {}/{host} with {}", self.service, reasons.join("; nor with ")))
    }
}

impl InitiatorExchange {
    /// The answer to the broker's message; `None` when the login is complete.
    pub(crate) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self.state {
            Awaiting::Reply => {
                let (token, true) = self.context.initiate(&self.target, message).map_err(|error| error.to_string())?
                else {
                    return Err("the broker did not prove its Kerberos identity".into());
                };
                self.state = Awaiting::Offer;
                Ok(Some(token))
            }
            Awaiting::Offer => {
                after_security_layer(&self.context.verify(message).map_err(|error| error.to_string())?)?;
                self.state = Awaiting::Outcome;
                self.context.sign(&NO_SECURITY_LAYER).map(Some).map_err(|error| error.to_string())
            }
            Awaiting::Outcome => Ok(None),
        }
    }
}
