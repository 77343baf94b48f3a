//! The schemas that the registry has accepted for a partition, so that most batches are validated on their own core.

use corelog_log::SchemaUse;
use corelog_record::schema_id::SchemaId;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Beyond this many, they are forgotten and asked for again.
const KNOWN_MAX: usize = 1024;

/// Lets the registry take back its answers, on all cores at once.
#[derive(Clone, Debug, Default)]
pub struct Approval(Arc<AtomicBool>);

impl Approval {
    /// No answer that came with this approval holds any longer.
    pub fn revoke(&self) {
        self.0.store(true, Ordering::Release);
    }

    fn is_revoked(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// See the module.
#[derive(Default)]
pub struct KnownSchemas(RefCell<Known>);

#[derive(Default)]
struct Known {
    approval: Option<Approval>,
    /// Sorted.
    ids: Vec<(bool, SchemaId)>,
}

impl KnownSchemas {
    /// Whether all of `uses` were accepted, and still are.
    pub fn contains(&self, uses: &[SchemaUse]) -> bool {
        let Known { approval, ids } = &*self.0.borrow();
        approval.as_ref().is_some_and(|approval| !approval.is_revoked())
            && uses.iter().all(|it| ids.binary_search(&(it.is_key, it.id)).is_ok())
    }

    /// Remembers `uses` until `approval` is revoked.
    pub fn add(&self, uses: &[SchemaUse], approval: Approval) {
        let known = &mut *self.0.borrow_mut();
        let is_same = known.approval.as_ref().is_some_and(|old| Arc::ptr_eq(&old.0, &approval.0));
        if !is_same || known.ids.len() + uses.len() > KNOWN_MAX {
            *known = Known { approval: Some(approval), ids: Vec::new() };
        }
        known.ids.extend(uses.iter().map(|it| (it.is_key, it.id)));
        known.ids.sort_unstable();
        known.ids.dedup();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemas_are_known_until_their_approval_is_revoked_and_in_bounded_number() {
        let of = |is_key, id| [SchemaUse { is_key, id: SchemaId::Id(id), index: 0 }];
        let (known, approval) = (KnownSchemas::default(), Approval::default());
        known.add(&of(false, 1), approval.clone());
        assert!(known.contains(&of(false, 1)) && !known.contains(&of(true, 1)) && !known.contains(&of(false, 2)));
        approval.revoke();
        assert!(!known.contains(&of(false, 1)));
        let next = Approval::default();
        known.add(&of(false, 2), next.clone());
        assert!(known.contains(&of(false, 2)) && !known.contains(&of(false, 1)));
        (0..5000).for_each(|id| known.add(&of(false, id), next.clone()));
        assert!(known.0.borrow().ids.len() <= KNOWN_MAX);
    }
}
