//! Steps over all members visit the topics of equal subscriptions once.

use super::support::*;
use crate::group::work::WORK;
use corelog_base::ErrorCode;

fn work_of(run: impl FnOnce()) -> usize {
    WORK.set(0);
    run();
    WORK.get()
}

#[test]
fn assigning_undoing_and_removing_visit_no_more_topics_with_ten_times_the_members() {
    let names = Vec::from_iter((0..50).map(|n| format!("t{n}")));
    let names = Vec::from_iter(names.iter().map(String::as_str).chain(["t"]));
    let [small, large] = [10, 100].map(|count| {
        let mut w = consumer_world();
        let ids = Vec::from_iter((0..count).map(|n| n.to_string()));
        ids.iter().enumerate().for_each(|(n, id)| drop(w.member(id, &names[n % 3..])));
        let assign = work_of(|| drop(w.member("last", &names)));
        let committed = w.group();
        w.commits_at_once = false;
        let remove = work_of(|| _ = w.leave(&Vec::from_iter(ids.iter().map(|id| (id.as_str(), None)))));
        assert_eq!(w.groups.consumers["g"].members().len(), 1);
        assert_eq!(work_of(|| assert_eq!(w.group(), committed)), 0);
        let undo = work_of(|| w.fail_next(ErrorCode::NotEnoughReplicas));
        assert_eq!(w.group(), committed);
        [assign, remove, undo]
    });
    assert_eq!(small, large);
}
