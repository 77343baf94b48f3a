//! One principal's ACLs whose host is a subnet in CIDR notation (KIP-1276).

use super::shared_map::SharedMap;
use super::{Acl, Grants, Patterns};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

/// Whether `host` is a subnet such as `10.0.0.0/8` or `2001:db8::/32`.
pub fn is_subnet(host: &str) -> bool {
    parse(host).is_some()
}

/// Also reads the leading zeros and brackets that a Java controller accepts: a DENY must hold on every broker.
fn parse(host: &str) -> Option<IpNet> {
    let (address, prefix_length) = host.split_once('/')?;
    let address = if address.contains(':') {
        // Java refuses an IPv4-mapped address, and no client has one.
        IpAddr::V6(
            address
                .trim_matches(['[', ']'])
                .split('%')
                .next()?
                .parse()
                .ok()
                .filter(|it: &Ipv6Addr| it.to_ipv4_mapped().is_none())?,
        )
    } else {
        let is_decimal = |text: &str, digits_max| text.len() <= digits_max && !text.starts_with('+');
        let octets = address.split('.').map(|text| text.parse().ok().filter(|_| is_decimal(text, 3)));
        <[u8; 4]>::try_from(octets.collect::<Option<Vec<u8>>>()?).ok().filter(|_| is_decimal(prefix_length, 2))?.into()
    };
    IpNet::new(address, prefix_length.parse().ok()?).ok()
}

/// ACLs that spell one subnet differently are distinct, so deleting one must leave the other in force.
type BySpelling = Vec<(Arc<str>, Patterns<Grants>)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Subnets {
    by_subnet: SharedMap<IpNet, BySpelling>,
    /// All that have been used. A client costs one lookup for each, however many subnets there are.
    prefix_lengths: Vec<u8>,
}

impl Subnets {
    pub(super) fn is_empty(&self) -> bool {
        self.by_subnet.is_empty()
    }

    pub(super) fn containing(&self, address: IpAddr) -> impl Iterator<Item = &Patterns<Grants>> {
        let lookup = move |length: &u8| self.by_subnet.get(&IpNet::new(address, *length).ok()?.trunc());
        self.prefix_lengths.iter().filter_map(lookup).flatten().map(|(_, patterns)| patterns)
    }

    /// Does nothing unless the host of `acl` is a subnet.
    pub(super) fn update(&mut self, acl: &Acl, change: impl Fn(Grants) -> Grants) {
        let Some(subnet) = parse(&acl.host) else { return };
        if !self.prefix_lengths.contains(&subnet.prefix_len()) {
            self.prefix_lengths.push(subnet.prefix_len());
        }
        self.by_subnet.update(subnet.trunc(), |old| {
            let mut all = old.unwrap_or_default();
            let known = all.iter().position(|(host, _)| *host == acl.host);
            let mut patterns = known.map(|index| all.swap_remove(index).1).unwrap_or_default();
            patterns.update(acl, change);
            if !patterns.is_empty() {
                all.push((acl.host.clone(), patterns));
            }
            (!all.is_empty()).then_some(all)
        });
    }
}
