//! Drives a connection's SASL session: runs the steps, sets the principal, reports and delays failures.

use crate::api::ConnectionInfo;
use crate::shard::Shard;
use crate::shard::security::authentication::{AuthenticationEvent, FailedAuthentication, run_login_job};
use crate::shard::security::reload_signing_keys;
use corelog_ring::{process, runtime};
use corelog_security::sasl::{Exchange, Failure, Identity, Session, Step, StepContext};
use std::cell::RefCell;
use std::rc::Rc;
use zeroize::Zeroizing;

/// A connection of a SASL listener, on its core.
pub struct Login<'a> {
    shard: &'a Rc<Shard>,
    connection: &'a ConnectionInfo,
    /// Its session.
    pub session: &'a RefCell<Session>,
}

/// The answer to a message that did not fail.
pub struct Answer {
    /// The mechanism's next message, if it has one.
    pub message: Option<Vec<u8>>,
    /// 0 before the last answer, and for a session without end.
    pub session_lifetime_ms: i64,
}

/// A login was refused. The cause is logged, and may say more than the client is told.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct LoginFailed {
    /// The text for the client.
    pub message: String,
}

impl<'a> Login<'a> {
    /// `None` on a listener without SASL.
    pub fn of(shard: &'a Rc<Shard>, connection: &'a ConnectionInfo) -> Option<Self> {
        Some(Self { shard, connection, session: connection.sasl.as_deref()? })
    }

    /// Takes one message of the mechanism. After an error the session has ended.
    pub async fn take_message(&self, message: Zeroizing<Vec<u8>>) -> Result<Answer, LoginFailed> {
        match self.advance(message).await {
            Ok(answer) => Ok(answer),
            Err(failure) => {
                self.fail(&failure).await;
                Err(LoginFailed { message: self.session.borrow().error_message(failure) })
            }
        }
    }

    /// Ends the session and waits for `connection.failed.authentication.delay.ms`.
    pub async fn fail(&self, failure: &Failure) {
        self.session.borrow_mut().end();
        self.report(failure);
        let delay = self.session.borrow().listener.failure_delay;
        runtime::sleep(delay).await;
    }

    async fn advance(&self, message: Zeroizing<Vec<u8>>) -> Result<Answer, Failure> {
        let mut exchange = self.session.borrow_mut().begin_step()?;
        let (challenge, next) = loop {
            let step;
            (exchange, step) = self.step(exchange, message.clone()).await?;
            match step {
                Step::ReloadKeys(source) => reload_signing_keys(self.shard, source).await,
                Step::Challenge(challenge) => break (challenge, Ok(exchange)),
                Step::ErrorChallenge(challenge, failure) => {
                    // Now, because many clients hang up instead of answering.
                    self.report(&failure);
                    break (challenge, Err(failure));
                }
                Step::Complete { response, identity } => {
                    return Ok(Answer { message: response, session_lifetime_ms: self.complete(identity)? });
                }
            }
        };
        self.session.borrow_mut().await_message(next);
        Ok(Answer { message: Some(challenge), session_lifetime_ms: 0 })
    }

    async fn step(
        &self,
        mut exchange: Box<dyn Exchange>,
        message: Zeroizing<Vec<u8>>,
    ) -> Result<(Box<dyn Exchange>, Step), Failure> {
        let mut context = StepContext { image: self.shard.image(), now: self.shard.now(), random: Default::default() };
        process::random_bytes(&mut context.random);
        let blocks = exchange.blocks();
        let run = move || exchange.step(&message, &context).map(|step| (exchange, step));
        if !blocks {
            return run();
        }
        run_login_job(self.shard, run).await.unwrap_or_else(|_| Err(Failure::with_message("The broker is stopping")))
    }

    fn complete(&self, identity: Identity) -> Result<i64, Failure> {
        // A step on the blocking pool has seen an older image.
        if self.shard.with_image(|image| identity.is_revoked(image)) {
            return Err(Failure::invalid_credentials("the credential was revoked").of_user(identity.principal.name()));
        }
        let mut session = self.session.borrow_mut();
        let event = session.identity().map_or(AuthenticationEvent::Succeeded, |_| AuthenticationEvent::Reauthenticated);
        let principal = identity.principal.clone();
        let lifetime_ms = session.complete(identity, self.shard.now())?;
        self.connection.principal.replace(principal);
        self.connection.account.take();
        self.connection.note_new_names();
        self.shard.authentication.count(&self.connection.listener, event);
        Ok(lifetime_ms)
    }

    fn report(&self, failure: &Failure) {
        let mut session = self.session.borrow_mut();
        if session.claim_failure_report() {
            self.shard.authentication.report_failure(
                &self.shard.shared,
                &FailedAuthentication {
                    listener: &self.connection.listener,
                    peer: self.connection.peer,
                    mechanism: session.mechanism(),
                    is_reauthentication: session.identity().is_some(),
                    failure,
                },
            );
        }
    }
}
