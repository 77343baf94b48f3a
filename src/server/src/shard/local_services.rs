//! What services of other crates have registered with a core.

use super::{Shard, ShardIndex};
use bytes::Bytes;
use corelog_base::local::join_all;
use corelog_ring::runtime;
use futures_lite::future::{BoxedLocal, or};
use std::any::Any;
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// A service that cannot reach its partitions must not keep the node from stopping.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Default)]
pub struct LocalServices {
    /// Weak, because a service holds its shard.
    states: RefCell<Vec<Weak<dyn Any>>>,
    stops: RefCell<Vec<BoxedLocal<()>>>,
    pub schema_registry: std::cell::OnceCell<super::registry::FindRegistry>,
    pub node_report: std::cell::OnceCell<WriteNodeReport>,
}

/// Describes the node's health for another node. Its form belongs to the crate that also reads it.
pub type WriteNodeReport = Box<dyn Fn(Rc<Shard>) -> BoxedLocal<Bytes>>;

/// Empty if no service writes one.
pub async fn node_report(shard: &Rc<Shard>) -> Bytes {
    let report = shard
        .call(ShardIndex(0), |first| async move { Some(first.local_services.node_report.get()?(first.clone()).await) });
    report.await.ok().flatten().unwrap_or_default()
}

impl LocalServices {
    /// Makes `state` known by its type, for as long as it lives.
    pub fn register(&self, state: &Rc<dyn Any>) {
        self.states.borrow_mut().push(Rc::downgrade(state));
    }

    /// The registered state of this type.
    pub fn find<T: 'static>(&self) -> Option<Rc<T>> {
        self.states.borrow().iter().find_map(|state| state.upgrade()?.downcast().ok())
    }

    /// Keeps `stop` for [`Self::stop`].
    pub fn before_stop(&self, stop: BoxedLocal<()>) {
        self.stops.borrow_mut().push(stop);
    }

    /// Lets the services finish their work while the node still serves requests.
    pub async fn stop(&self) {
        let expired = async {
            runtime::sleep(STOP_TIMEOUT).await;
            tracing::warn!("a service did not finish within {} s; stopping anyway", STOP_TIMEOUT.as_secs());
        };
        or(async { drop(join_all(self.stops.take()).await) }, expired).await;
    }
}
