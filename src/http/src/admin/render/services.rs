//! What all services have in common.

use super::FamilyOf;
use crate::admin::text::{Kind, Text};
use corelog_base::services::{ServiceBudget, ServiceKind, ServiceShare};
use corelog_server::monitor::RemoteFacts;

const LIMITS: [FamilyOf<ServiceShare, usize>; 2] = [
    ("corelog_service_memory_limit_bytes", "The service's share of corelog.services.max.bytes.", |it| {
        it.memory.limit()
    }),
    ("corelog_service_descriptors_limit", "The file descriptors for the service's connections.", |it| it.descriptors),
];

/// Only services that are on have samples.
pub fn write_shares(budget: &ServiceBudget, remote: Option<&RemoteFacts>, out: &mut Text) {
    let mut write = |name, kind, help, value: &dyn Fn(ServiceKind, &ServiceShare) -> u64| {
        let mut family = out.family(name, kind, help);
        for service in ServiceKind::ALL.into_iter().filter(|it| budget.of(*it).is_on) {
            family.sample(&[("service", &service.name())], value(service, budget.of(service)));
        }
    };
    for (name, help, value) in LIMITS {
        write(name, Kind::Gauge, help, &|_, share| value(share) as u64);
    }
    let help = "Memory that is charged to the service's share; of tiered storage, its cache.";
    write("corelog_service_memory_used_bytes", Kind::Gauge, help, &|service, share| match (service, remote) {
        (ServiceKind::TieredStorage, Some(remote)) => remote.storage.cache_bytes,
        _ => share.memory.used() as u64,
    });
    let help = "Times that a body, a record or a message found no room in the service's share.";
    write("corelog_service_memory_refusals_total", Kind::Counter, help, &|_, share| share.memory.refusals());
}

pub fn write_failures(failed: &[(ServiceKind, String)], out: &mut Text) {
    let help = "1 while the service has failed; /health has the reason.";
    let mut family = out.family("corelog_service_failed", Kind::Gauge, help);
    for service in ServiceKind::ALL {
        family.sample(&[("service", &service.name())], u8::from(failed.iter().any(|(it, _)| *it == service)));
    }
}
