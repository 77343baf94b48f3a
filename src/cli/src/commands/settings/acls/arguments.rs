//! The command line of `acls`, and the ACLs it stands for.

use super::pattern_type_name;
use crate::client::acls::{ANY, Acls, Entry, MATCH, Resource};
use crate::commands::connect::{principals, refuse_if};
use crate::commands::print::separated;
use crate::commands::{ConnectAnyNode, ToolError};
use clap::Args;
use corelog_security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, supported_operations};
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    pub connect: ConnectAnyNode,
    /// Add ACLs
    #[arg(long)]
    pub add: bool,
    /// Remove ACLs; without a principal, all ACLs of the resources
    #[arg(long)]
    pub remove: bool,
    /// List the ACLs of the given resources, or all
    #[arg(long, conflicts_with_all = ["producer", "consumer", "allow_principal", "allow_host", "deny_principal", "deny_host"])]
    list: bool,
    /// A topic, or * for all
    #[arg(long)]
    topic: Vec<String>,
    /// A group, or * for all
    #[arg(long)]
    group: Vec<String>,
    /// The cluster
    // Scripts often write `--cluster kafka-cluster`; Kafka's tool ignores the word.
    #[arg(long, num_args = 0..=1, default_missing_value = CLUSTER_NAME, value_name = CLUSTER_NAME)]
    cluster: Option<String>,
    /// A transactional id, or * for all
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token's id, or * for all
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user as the resource of CreateTokens and DescribeTokens
    #[arg(long, value_name = "User:NAME")]
    user_principal: Vec<String>,
    /// literal or prefixed; to list or remove also any (either type) or match (all that apply to the name)
    #[arg(long, value_name = "TYPE", default_value = "literal", value_parser = pattern_type)]
    resource_pattern_type: i8,
    /// Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite,
    /// CreateTokens, DescribeTokens, TwoPhaseCommit or All (the default)
    #[arg(long, value_parser = operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<Operation>,
    /// A principal to allow; User:* is everyone
    #[arg(long, value_name = "User:NAME")]
    allow_principal: Vec<String>,
    /// A principal to deny; deny wins over allow
    #[arg(long, value_name = "User:NAME", conflicts_with_all = ["producer", "consumer"])]
    deny_principal: Vec<String>,
    /// The IP address from which --allow-principal applies (default: *)
    #[arg(long, value_name = "ADDRESS")]
    allow_host: Vec<String>,
    /// The IP address from which --deny-principal applies (default: *)
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["producer", "consumer"])]
    deny_host: Vec<String>,
    /// List only the ACLs of this principal
    #[arg(long, value_name = "User:NAME")]
    pub principal: Vec<String>,
    /// Write, Describe and Create on the topics; Write and Describe on the transactional ids
    #[arg(long)]
    producer: bool,
    /// With --producer: also IdempotentWrite on the cluster
    #[arg(long)]
    idempotent: bool,
    /// Read and Describe on the topics; Read on the groups
    #[arg(long)]
    consumer: bool,
    /// Remove without asking
    #[arg(long)]
    pub force: bool,
}

fn pattern_type(text: &str) -> Result<i8, &'static str> {
    let mut codes = [ANY, MATCH, PatternType::Literal.code(), PatternType::Prefixed.code()].into_iter();
    codes.find(|code| pattern_type_name(*code).eq_ignore_ascii_case(text)).ok_or("not literal, prefixed, any or match")
}

fn operation(text: &str) -> Result<Operation, &'static str> {
    let name = text.trim().replace('_', "");
    let is_named = |operation: &Operation| operation.name().replace('_', "").eq_ignore_ascii_case(&name);
    Operation::ALL.iter().copied().find(is_named).ok_or("no such operation")
}

impl Arguments {
    /// Refuses flags that do not fit together, in Kafka's words.
    pub fn check(&self) -> Result<(), ToolError> {
        let actions = [self.list, self.add, self.remove].into_iter().filter(|given| *given).count();
        refuse_if(actions != 1, "Command must include exactly one action: --list, --add, --remove.")?;
        refuse_if(
            !self.principal.is_empty() && !self.list,
            "The --principal option is only available if --list is set",
        )?;
        refuse_if(self.producer && self.topic.is_empty(), "With --producer you must specify a --topic")?;
        refuse_if(self.idempotent && !self.producer, "The --idempotent option is only available if --producer is set")?;
        let has_other_resources = !self.producer && (self.cluster.is_some() || !self.transactional_id.is_empty());
        refuse_if(
            self.consumer && (self.topic.is_empty() || self.group.is_empty() || has_other_resources),
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option \
             should be specified.",
        )?;
        let pattern_type = pattern_type_name(self.resource_pattern_type);
        refuse_if(
            self.add && matches!(self.resource_pattern_type, ANY | MATCH),
            &format!("A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls."),
        )?;
        refuse_if(
            !self.list && self.resources().is_empty(),
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
             --delegation-token <Delegation Token ID>",
        )?;
        refuse_if(
            self.add && self.allow_principal.is_empty() && self.deny_principal.is_empty(),
            "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.",
        )
    }

    /// The resources that the flags name.
    pub fn resources(&self) -> BTreeSet<Resource> {
        let (pattern_type, literal) = (self.resource_pattern_type, PatternType::Literal.code());
        let mut resources = BTreeSet::new();
        for (resource_type, names) in [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ] {
            for name in names {
                let name = if resource_type == ResourceType::TransactionalId { name } else { name.trim() };
                resources.insert(Resource { resource_type: resource_type.code(), name: name.into(), pattern_type });
            }
        }
        // Kafka's tool ignores --cluster with other pattern types.
        if self.idempotent || (self.cluster.is_some() && pattern_type == literal) {
            let resource_type = ResourceType::Cluster.code();
            resources.insert(Resource { resource_type, name: CLUSTER_NAME.into(), pattern_type: literal });
        }
        resources
    }

    /// What to add or remove. The resources have no entries if no principal is given.
    pub fn acls(&self) -> Result<Acls, ToolError> {
        let mut acls = Acls::new();
        for resource in self.resources() {
            let Some(resource_type) = ResourceType::from_code(resource.resource_type) else { continue };
            let operations = self.operations(resource_type);
            let entries = self.entries(&operations)?;
            let supported = supported_operations(resource_type) | Operation::All.bit();
            let is_supported = |operation: &Operation| supported & operation.bit() != 0;
            let names = separated(Operation::ALL.iter().copied().filter(is_supported).map(Operation::name), ", ");
            refuse_if(
                !entries.is_empty() && !operations.iter().all(is_supported),
                &format!("ResourceType {} only supports operations [{names}]", resource_type.name()),
            )?;
            if !operations.is_empty() {
                acls.insert(resource, entries);
            }
        }
        Ok(acls)
    }

    fn operations(&self, resource_type: ResourceType) -> Vec<Operation> {
        use Operation::{All, Create, Describe, IdempotentWrite, Read, Write};
        if !self.producer && !self.consumer {
            return if self.operation.is_empty() { vec![All] } else { self.operation.clone() };
        }
        let roles: [(bool, ResourceType, &[Operation]); 5] = [
            (self.producer, ResourceType::Topic, &[Write, Describe, Create]),
            (self.producer, ResourceType::TransactionalId, &[Write, Describe]),
            (self.idempotent, ResourceType::Cluster, &[IdempotentWrite]),
            (self.consumer, ResourceType::Topic, &[Read, Describe]),
            (self.consumer, ResourceType::Group, &[Read]),
        ];
        let chosen = roles.into_iter().filter(|(given, applies_to, _)| *given && *applies_to == resource_type);
        chosen.flat_map(|(_, _, operations)| operations).copied().collect()
    }

    fn entries(&self, operations: &[Operation]) -> Result<BTreeSet<Entry>, ToolError> {
        let mut entries = BTreeSet::new();
        for (permission, names, hosts) in [
            (Permission::Allow, &self.allow_principal, &self.allow_host),
            (Permission::Deny, &self.deny_principal, &self.deny_host),
        ] {
            for principal in principals(names)? {
                for host in hosts.iter().map(|host| host.trim()).chain(hosts.is_empty().then_some("*")) {
                    entries.extend(operations.iter().map(|operation| Entry {
                        principal: principal.to_string(),
                        host: host.into(),
                        operation: operation.code(),
                        permission: permission.code(),
                    }));
                }
            }
        }
        Ok(entries)
    }
}
