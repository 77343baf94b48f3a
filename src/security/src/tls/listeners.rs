//! The certificates in use on each listener, and their renewal. Shared by all cores, which look here once per connection.

use super::server::{CLIENT_AUTH, ServerTls};
use super::{client, stores};
use corelog_config::{Config, Listeners, LiveSettings, SecuritySettings};
use corelog_ring::net::{Cipher, KernelTls};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const KERNEL_TLS: &str = "corelog.ssl.kernel.enable";

/// Settings by the name of their listener.
pub type ByListener = BTreeMap<String, SecuritySettings>;

/// All listeners that use TLS.
#[derive(Default)]
pub struct TlsListeners {
    /// The listener to which this broker also connects.
    inter_broker: Option<String>,
    wanted: Mutex<ByListener>,
    /// The settings and the fingerprint of the files that were last tried. Held while loading, so never by a core.
    tried: Mutex<BTreeMap<String, (SecuritySettings, Vec<u8>)>>,
    in_use: Mutex<BTreeMap<String, Arc<ServerTls>>>,
    failed_reloads: AtomicU64,
    kernel: Option<KernelTls>,
}

/// The `ssl.*` keys of a listener, or the stores that they name, cannot be used. The message names the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("listener {listener}: {reason}")]
pub struct ListenerTlsError {
    listener: String,
    reason: String,
}

impl TlsListeners {
    /// Nothing is loaded before the first [`Self::reload`].
    pub fn new(config: &Config, live: &LiveSettings) -> Self {
        let inter_broker = config.is_member().then(|| config.listeners.inter_broker.clone());
        Self { inter_broker, wanted: Mutex::new(Self::settings(&config.listeners, live)), ..Self::default() }
    }

    /// Finds out what the kernel can encrypt, if `config` asks for that, and says so in one line of the log. Blocking.
    pub fn probe_kernel(&mut self, config: &Config) {
        if !config.settings.flag(KERNEL_TLS) || lock(&self.wanted).is_empty() {
            return;
        }
        match KernelTls::probe() {
            Ok(kernel) => {
                log_kernel_tls(kernel);
                self.kernel = Some(kernel);
            }
            Err(e) if e.kind() == ErrorKind::NotFound => tracing::warn!(
                "{KERNEL_TLS} is true, but the kernel has no TLS, so corelog encrypts by itself: run `modprobe tls` and restart"
            ),
            Err(e) => {
                tracing::warn!(
                    "{KERNEL_TLS} is true, but kernel TLS cannot be used, so corelog encrypts by itself: {e}"
                );
            }
        }
    }

    /// `None` unless the kernel is to encrypt, and can.
    pub fn kernel(&self) -> Option<KernelTls> {
        self.kernel
    }

    /// The `ssl.*` settings of those of `listeners` that use TLS.
    pub fn settings(listeners: &Listeners, live: &LiveSettings) -> ByListener {
        let secured = listeners.broker.iter().filter(|listener| listener.protocol.uses_tls());
        let settings = secured.map(|listener| {
            // A SASL_SSL listener asks for client certificates only by a key with its own prefix (KIP-684).
            let applies = |key: &str| key.contains("ssl.") && !(listener.protocol.uses_sasl() && key == CLIENT_AUTH);
            (listener.name.clone(), SecuritySettings::of_live_listener(live, &listener.name).only(applies))
        });
        settings.collect()
    }

    /// What the next [`Self::reload`] loads for these listeners.
    pub fn configure(&self, settings: ByListener) {
        lock(&self.wanted).extend(settings);
    }

    /// What a new connection of `listener` uses.
    pub fn get(&self, listener: &str) -> Option<Arc<ServerTls>> {
        lock(&self.in_use).get(listener).cloned()
    }

    /// Of all listeners.
    pub fn all(&self) -> BTreeMap<String, Arc<ServerTls>> {
        lock(&self.in_use).clone()
    }

    /// How often changed stores were refused.
    pub fn failed_reloads(&self) -> u64 {
        self.failed_reloads.load(Ordering::Relaxed)
    }

    /// Loads what `listener` would use with `settings`, and changes nothing. Blocking.
    pub fn load(&self, listener: &str, settings: &SecuritySettings) -> Result<ServerTls, ListenerTlsError> {
        let loaded = ServerTls::load(settings).and_then(|mut new| {
            if let Some(old) = self.get(listener) {
                new.check_replaces(&old, settings)?;
            }
            if self.inter_broker.as_deref() == Some(listener) {
                new.client = Some(client::inter_broker_config(settings, &new)?);
            }
            Ok(new)
        });
        loaded.map_err(|reason| ListenerTlsError { listener: listener.into(), reason })
    }

    /// Loads the listeners whose settings or files have changed, and names them. One that fails keeps what it has, and
    /// is tried again after the next change. Blocking.
    pub fn reload(&self) -> Vec<Result<String, ListenerTlsError>> {
        let mut tried = lock(&self.tried);
        let wanted = lock(&self.wanted).clone();
        let mut outcomes = Vec::new();
        for (listener, settings) in wanted {
            let fingerprint = stores::fingerprint(&settings);
            let source = (settings, fingerprint);
            if tried.get(&listener) == Some(&source) {
                continue;
            }
            let outcome = self.load(&listener, &source.0).map(|new| {
                lock(&self.in_use).insert(listener.clone(), Arc::new(new));
                listener.clone()
            });
            self.failed_reloads.fetch_add(outcome.is_err().into(), Ordering::Relaxed);
            outcomes.push(outcome);
            tried.insert(listener, source);
        }
        outcomes
    }
}

fn log_kernel_tls(kernel: KernelTls) {
    let ciphers: Vec<_> = Cipher::ALL.into_iter().filter(|cipher| kernel.has(*cipher)).map(Cipher::name).collect();
    let ciphers = ciphers.join(", ");
    if kernel.updates_keys() {
        tracing::info!("the kernel encrypts what TLS listeners send with {ciphers}");
    } else {
        tracing::warn!(
            "the kernel encrypts what TLS listeners send with {ciphers}, but cannot update keys as Linux 6.14 can: \
             a connection is closed when it needs a new key"
        );
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
