//! Which CPUs get a shard: `corelog.cores`, within what the process may run on and the CPU quota of its control group.

use super::Failure;
use corelog_config::CoreSelection;

/// CPU numbers, one per shard.
#[derive(Debug, PartialEq, Eq)]
pub struct Cores {
    numbers: Vec<usize>,
    /// False if only a quota limits the cores. It gives time, not CPUs, and every container would take the first ones.
    pub is_pinned: bool,
    /// More cores than the quota has CPUs: what that means.
    pub warning: Option<String>,
}

impl Cores {
    /// Resolves the selection against the cores that the process may run on. `quota` is the CPU time it gets, in CPUs: cores
    /// beyond that would be stopped together again and again, so `all` leaves them out; cores that are given stay.
    pub fn choose(selection: &CoreSelection, available: &[usize], quota: Option<f64>) -> Result<Self, Failure> {
        let whole_cpus = quota.map_or(usize::MAX, |cpus| (cpus as usize).max(1));
        let numbers = match selection {
            CoreSelection::All => available.iter().take(whole_cpus).copied().collect(),
            CoreSelection::Count(n) if *n <= available.len() => available[..*n].to_vec(),
            CoreSelection::Count(n) => {
                return Err(Failure(format!(
                    "corelog.cores={n}: only {} cores are available to the process",
                    available.len()
                )));
            }
            CoreSelection::List(list) => {
                if let Some(foreign) = list.iter().find(|cpu| !available.contains(cpu)) {
                    return Err(Failure(format!(
                        "corelog.cores: core {foreign} is not available to the process; available cores: {available:?}"
                    )));
                }
                list.clone()
            }
        };
        let warning = quota.filter(|_| numbers.len() > whole_cpus).map(|cpus| {
            format!(
                "corelog.cores selects {} cores, but the control group allows only {cpus} CPUs, so all cores are \
                 throttled under load; set corelog.cores=all, or raise the CPU quota",
                numbers.len()
            )
        });
        let is_pinned = !matches!(selection, CoreSelection::All) || numbers.len() == available.len();
        Ok(Self { numbers, is_pinned, warning })
    }

    /// Spreads `shards` shards over the CPUs in turn; `None` keeps one on each.
    pub fn with_shards(mut self, shards: Option<usize>) -> Self {
        let cpus = self.numbers.len();
        let shards = shards.unwrap_or(cpus);
        if shards > cpus {
            self.warning = Some(format!(
                "corelog.shards={shards} is more than the {cpus} CPUs in use, which costs throughput and latency"
            ));
        }
        self.numbers = self.numbers.iter().copied().cycle().take(shards).collect();
        self
    }

    /// The CPU numbers.
    pub fn numbers(&self) -> &[usize] {
        &self.numbers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_cores_are_no_more_than_the_quota_and_cores_that_are_given_stay() {
        let available = [0, 2, 4, 6];
        let all = |quota| Cores::choose(&CoreSelection::All, &available, quota).unwrap();
        for (quota, count) in [(None, 4), (Some(0.5), 1), (Some(1.0), 1), (Some(2.5), 2), (Some(9.0), 4)] {
            let cores = all(quota);
            assert_eq!((cores.numbers(), cores.warning.is_some()), (&available[..count], false), "{quota:?}");
            assert_eq!(cores.is_pinned, count == available.len(), "{quota:?}");
        }
        for given in [CoreSelection::Count(2), CoreSelection::List(vec![0, 4])] {
            let cores = Cores::choose(&given, &available, Some(1.0)).unwrap();
            assert_eq!((cores.numbers().len(), cores.warning.is_some()), (2, true), "{given:?}");
            assert!(cores.is_pinned, "{given:?}");
            assert_eq!(Cores::choose(&given, &available, Some(2.0)).unwrap().warning, None);
        }
    }

    #[test]
    fn shards_take_the_cpus_in_turn() {
        for (shards, cpus, warns) in [(None, &[0, 2][..], false), (Some(1), &[0], false), (Some(3), &[0, 2, 0], true)] {
            let cores = Cores::choose(&CoreSelection::All, &[0, 2], None).unwrap().with_shards(shards);
            assert_eq!((cores.numbers(), cores.warning.is_some()), (cpus, warns));
        }
    }

    #[test]
    fn cores_that_the_process_may_not_run_on_are_refused() {
        for given in [CoreSelection::Count(3), CoreSelection::List(vec![1])] {
            assert!(Cores::choose(&given, &[0, 2], None).is_err(), "{given:?}");
        }
    }
}
