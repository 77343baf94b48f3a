//! The broker's side of GSSAPI. It needs its keytab and never contacts a KDC.

use super::rules::Rules;
use super::{NO_SECURITY_LAYER, after_security_layer, default_realm, keytab, service_name};
use crate::jaas::{JavaOptions, LoginModule};
use crate::sasl::{Exchange, Failure, Identity, Mechanism, Step, StepContext};
use corelog_config::SecuritySettings;
use corelog_ring::gssapi::Context;
use std::sync::Arc;

const RULES: &str = "sasl.kerberos.principal.to.local.rules";

struct Acceptor {
    principal: String,
    keytab: Option<String>,
    rules: Rules,
}

/// GSSAPI for one listener. Blocks; fails unless the library is there and the keytab has the principal's keys.
pub(crate) fn load(
    settings: &SecuritySettings,
    module: &LoginModule,
    java: &JavaOptions,
) -> Result<Arc<dyn Mechanism>, String> {
    let rules =
        Rules::parse(&settings.list(RULES), default_realm(java)?).map_err(|why| settings.invalid(RULES, why))?;
    service_name(settings, module)?;
    let Some(principal) = module.option("principal").filter(|_| module.flag("useKeyTab")) else {
        return Err("A broker's Krb5LoginModule needs useKeyTab=true, keyTab and principal".into());
    };
    let acceptor = Acceptor { principal: principal.into(), keytab: keytab(module)?, rules };
    acceptor.context()?;
    Ok(Arc::new(acceptor))
}

impl Acceptor {
    /// Each login reads the keytab, so new keys need no restart.
    fn context(&self) -> Result<Context, String> {
        let keytab = self.keytab.as_deref();
        Context::acceptor(&self.principal, keytab).map_err(|why| {
            format!("Cannot accept logins as {} with {}: {why}", self.principal, keytab.unwrap_or("the default keytab"))
        })
    }

    /// The user's name, which only ever comes from the ticket.
    fn user(&self, client: &str, authorization_id: &str) -> Result<String, String> {
        let user = self.rules.short_name(client)?;
        let without_realm = client.split('@').next().unwrap_or(client);
        // kafka-python and aiokafka send the broker's name here, as `service@host` or as a principal.
        let service = self.principal.split(['/', '@']).next();
        let names_service = authorization_id.split_once(['/', '@']).is_some_and(|(name, _)| Some(name) == service);
        match names_service || ["", client, without_realm, &user].contains(&authorization_id) {
            true => Ok(user),
            false => Err("the client requested an authorization id that is different from its principal".into()),
        }
    }
}

impl Mechanism for Acceptor {
    fn start(self: Arc<Self>) -> Box<dyn Exchange> {
        Box::new(AcceptorExchange { acceptor: self, accepted: None })
    }
}

struct AcceptorExchange {
    acceptor: Arc<Acceptor>,
    accepted: Option<AcceptedTicket>,
}

struct AcceptedTicket {
    context: Context,
    client: String,
    has_offered_layer: bool,
}

impl AcceptedTicket {
    fn offer_layer(&mut self) -> Result<Step, String> {
        self.has_offered_layer = true;
        self.context.sign(&NO_SECURITY_LAYER).map(Step::Challenge).map_err(|error| error.to_string())
    }
}

impl AcceptorExchange {
    fn advance(&mut self, message: &[u8]) -> Result<Step, String> {
        match &mut self.accepted {
            None => {
                let mut context = self.acceptor.context()?;
                let (client, reply) = context.accept(message).map_err(|error| error.to_string())?;
                let accepted = self.accepted.insert(AcceptedTicket { context, client, has_offered_layer: false });
                if reply.is_empty() { accepted.offer_layer() } else { Ok(Step::Challenge(reply)) }
            }
            Some(AcceptedTicket { context, client, has_offered_layer: true }) => {
                let choice = context.verify(message).map_err(|error| error.to_string())?;
                let user = self.acceptor.user(client, &String::from_utf8_lossy(after_security_layer(&choice)?))?;
                // As in Kafka, the session does not end with the ticket.
                Ok(Step::Complete { response: None, identity: Identity::user(&user) })
            }
            Some(accepted) if message.is_empty() => accepted.offer_layer(),
            Some(_) => Err("expected an empty message after mutual authentication".into()),
        }
    }
}

impl Exchange for AcceptorExchange {
    fn blocks(&self) -> bool {
        true
    }

    fn step(&mut self, message: &[u8], _: &StepContext) -> Result<Step, Failure> {
        self.advance(message).map_err(|reason| Failure {
            user: self.accepted.as_ref().map(|accepted| accepted.client.clone()),
            ..Failure::invalid_credentials(reason)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authorization_id_never_changes_the_user() {
        let rules = Rules::parse(&["DEFAULT".into()], Some("R".into())).unwrap();
        let acceptor = Acceptor { principal: "kafka/broker@R".into(), keytab: None, rules };
        for accepted in ["", "ada", "ada/pc", "ada/pc@R", "kafka@broker", "kafka/broker@R"] {
            assert_eq!(acceptor.user("ada/pc@R", accepted).unwrap(), "ada");
        }
        for refused in ["admin", "admin@R", "ada/pc@OTHER", "kafka"] {
            assert!(acceptor.user("ada/pc@R", refused).is_err(), "{refused}");
        }
    }
}
