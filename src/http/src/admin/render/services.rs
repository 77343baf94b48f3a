//! What all services have in common.

use crate::admin::text::{Kind, Text};
use corelog_base::services::ServiceKind;

pub fn write_failures(failed: &[(ServiceKind, String)], out: &mut Text) {
    let help = "1 while the service has failed; /health has the reason.";
    let mut family = out.family("corelog_service_failed", Kind::Gauge, help);
    for service in ServiceKind::ALL {
        family.sample(&[("service", &service.name())], u8::from(failed.iter().any(|(it, _)| *it == service)));
    }
}
