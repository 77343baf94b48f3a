//! `corelog delegation-tokens` (`org.apache.kafka.tools.DelegationTokenCommand`).

use crate::client::cluster::At;
use crate::client::{Ask, ClientError, Cluster};
use crate::commands::connect::principals;
use crate::commands::print::{json, separated};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;
use clap::{Args, FromArgMatches};
use corelog_base::TimestampMs;
use corelog_protocol::json::Json;
use corelog_protocol::messages::create_delegation_token_request::CreatableRenewers;
use corelog_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use corelog_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use corelog_ring::clock;
use corelog_security::Principal;
use std::io::{self, Write};

pub const TOOL: Tool = Tool {
    name: "delegation-tokens",
    script: "kafka-delegation-tokens.sh",
    about: "Creates, renews, expires and describes delegation tokens",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// Create a token
    #[arg(long)]
    create: bool,
    /// Renew a token
    #[arg(long)]
    renew: bool,
    /// Expire a token
    #[arg(long)]
    expire: bool,
    /// Describe the tokens of --owner-principal, or all that the user may see
    #[arg(long)]
    describe: bool,
    /// The owner of the new token, or an owner or renewer of the tokens to describe
    #[arg(long, value_name = "User:NAME", conflicts_with_all = ["renew", "expire"])]
    owner_principal: Vec<String>,
    /// Who may renew the new token besides its owner
    #[arg(long, value_name = "User:NAME", conflicts_with = "renew")]
    renewer_principal: Vec<String>,
    /// For --create; -1 is the broker's delegation.token.max.lifetime.ms
    #[arg(long, value_name = "MS", conflicts_with_all = ["renew", "expire", "describe"])]
    max_life_time_period: Option<i64>,
    /// For --renew; -1 is the broker's delegation.token.expiry.time.ms
    #[arg(long, value_name = "MS", conflicts_with_all = ["create", "expire", "describe"])]
    renew_time_period: Option<i64>,
    /// For --expire; -1 is at once
    #[arg(long, value_name = "MS", conflicts_with_all = ["create", "renew", "describe"])]
    expiry_time_period: Option<i64>,
    /// The HMAC of the token to renew or expire
    #[arg(long, value_name = "BASE64", conflicts_with_all = ["create", "describe"])]
    hmac: Option<String>,
}

struct Token {
    id: String,
    hmac: String,
    owner: Principal,
    requester: Principal,
    renewers: Vec<Principal>,
    issue_ms: i64,
    expiry_ms: i64,
    max_ms: i64,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let action = match (arguments.create, arguments.renew, arguments.expire, arguments.describe) {
        (true, false, false, false) => create,
        (false, true, false, false) => renew,
        (false, false, true, false) => expire,
        (false, false, false, true) => describe,
        _ => {
            let why = "Command must include exactly one action: --create, --renew, --expire or --describe";
            return Err(ToolError::Usage(why.into()));
        }
    };
    if arguments.connect.with_profile(&Default::default())?.is_none() {
        required(arguments.connect.command_config.as_ref(), "command-config")?;
    }
    let mut cluster = arguments.connect.cluster("adminclient-1")?;
    match arguments.connect.json() {
        true => Ok(json(streams, &action(&mut cluster, arguments, &mut io::sink())?)?),
        false => action(&mut cluster, arguments, streams.out).map(drop),
    }
}

fn required<T>(value: Option<T>, flag: &str) -> Result<T, ToolError> {
    value.ok_or_else(|| ToolError::Usage(format!("Missing required argument \"[{flag}]\"")))
}

fn ask<Q: Ask>(cluster: &mut Cluster, request: &Q, code: fn(&Q::Answer) -> i16) -> Result<Q::Answer, ToolError> {
    let answer = cluster.call(|cluster| {
        let answer = cluster.ask(At::Any, request)?;
        ClientError::check(code(&answer), None).map(|()| answer)
    });
    answer.map_err(|error| ToolError::Failed(error.with_exception()))
}

fn create(cluster: &mut Cluster, arguments: &Arguments, out: &mut dyn Write) -> Result<Json, ToolError> {
    let period = required(arguments.max_life_time_period, "max-life-time-period")?;
    let (owners, renewers) = (principals(&arguments.owner_principal)?, principals(&arguments.renewer_principal)?);
    writeln!(
        out,
        "Calling create token operation with renewers :{} , max-life-time-period :{period}",
        list(&renewers)
    )?;
    let renewer = |principal: &Principal| CreatableRenewers {
        principal_type: principal.principal_type().into(),
        principal_name: principal.name().into(),
    };
    let mut request = CreateDelegationTokenRequest {
        renewers: renewers.iter().map(renewer).collect(),
        max_lifetime_ms: period,
        ..Default::default()
    };
    if let Some(owner) = owners.first() {
        request.owner_principal_type = Some(owner.principal_type().into());
        request.owner_principal_name = Some(owner.name().into());
    }
    let created = ask(cluster, &request, |answer| answer.error_code)?;
    let token = Token {
        id: created.token_id.to_string(),
        hmac: STANDARD.encode(&created.hmac),
        owner: Principal::new(&created.principal_type, &created.principal_name),
        requester: Principal::new(&created.token_requester_principal_type, &created.token_requester_principal_name),
        renewers,
        issue_ms: created.issue_timestamp_ms,
        expiry_ms: created.expiry_timestamp_ms,
        max_ms: created.max_timestamp_ms,
    };
    writeln!(out, "Created delegation token with tokenId : {}", token.id)?;
    print(std::slice::from_ref(&token), out)?;
    Ok(to_json(&token))
}

fn renew(cluster: &mut Cluster, arguments: &Arguments, out: &mut dyn Write) -> Result<Json, ToolError> {
    let hmac = required(arguments.hmac.as_deref(), "hmac")?;
    let period = required(arguments.renew_time_period, "renew-time-period")?;
    writeln!(out, "Calling renew token operation with hmac :{hmac} , renew-time-period :{period}")?;
    let request = RenewDelegationTokenRequest { hmac: decode(hmac)?, renew_period_ms: period };
    completed("renew", ask(cluster, &request, |answer| answer.error_code)?.expiry_timestamp_ms, out)
}

fn expire(cluster: &mut Cluster, arguments: &Arguments, out: &mut dyn Write) -> Result<Json, ToolError> {
    let hmac = required(arguments.hmac.as_deref(), "hmac")?;
    let period = required(arguments.expiry_time_period, "expiry-time-period")?;
    writeln!(out, "Calling expire token operation with hmac :{hmac} , expire-time-period :{period}")?;
    let request = ExpireDelegationTokenRequest { hmac: decode(hmac)?, expiry_time_period_ms: period };
    completed("expire", ask(cluster, &request, |answer| answer.error_code)?.expiry_timestamp_ms, out)
}

fn decode(hmac: &str) -> Result<Bytes, ToolError> {
    let decoded = STANDARD_NO_PAD.decode(hmac.trim_end_matches('='));
    decoded.map(Bytes::from).map_err(|_| ToolError::Failed("--hmac is not valid base64".into()))
}

fn completed(operation: &str, expiry_ms: i64, out: &mut dyn Write) -> Result<Json, ToolError> {
    writeln!(out, "Completed {operation} operation. New expiry date : {}", date(expiry_ms))?;
    Ok(Json::Object(vec![("expiryTimestamp", Json::Int(expiry_ms))]))
}

fn describe(cluster: &mut Cluster, arguments: &Arguments, out: &mut dyn Write) -> Result<Json, ToolError> {
    let owners = principals(&arguments.owner_principal)?;
    match owners.is_empty() {
        true => writeln!(out, "Calling describe token operation for current user.")?,
        false => writeln!(out, "Calling describe token operation for owners: {}", list(&owners))?,
    }
    let owner = |principal: &Principal| DescribeDelegationTokenOwner {
        principal_type: principal.principal_type().into(),
        principal_name: principal.name().into(),
    };
    // An empty list, which Kafka's tool sends, selects no token at all.
    let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
    let answer = ask(cluster, &DescribeDelegationTokenRequest { owners }, |answer| answer.error_code)?;
    let tokens = answer.tokens.iter().map(|token| Token {
        id: token.token_id.to_string(),
        hmac: STANDARD.encode(&token.hmac),
        owner: Principal::new(&token.principal_type, &token.principal_name),
        requester: Principal::new(&token.token_requester_principal_type, &token.token_requester_principal_name),
        renewers: token.renewers.iter().map(|one| Principal::new(&one.principal_type, &one.principal_name)).collect(),
        issue_ms: token.issue_timestamp,
        expiry_ms: token.expiry_timestamp,
        max_ms: token.max_timestamp,
    });
    let tokens: Vec<Token> = tokens.collect();
    write!(out, "Total number of tokens : {}", tokens.len())?;
    print(&tokens, out)?;
    Ok(Json::Array(tokens.iter().map(to_json).collect()))
}

fn list(principals: &[Principal]) -> String {
    format!("[{}]", separated(principals, ", "))
}

/// `2027-01-20T08:15`, in local time.
fn date(ms: i64) -> String {
    let local = TimestampMs(ms.saturating_add(clock::utc_offset_ms(TimestampMs(ms)))).utc();
    local.rsplit_once(':').map_or(local.as_str(), |(to_the_minute, _)| to_the_minute).replace(' ', "T")
}

fn print(tokens: &[Token], out: &mut dyn Write) -> io::Result<()> {
    let mut row = |cells: [&str; 8]| {
        let cells = cells.into_iter().zip([15, 30, 15, 15, 25, 15, 15, 15]);
        writeln!(out, "\n{}", separated(cells.map(|(cell, width)| format!("{cell:<width$}")), " "))
    };
    row(["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"])?;
    for token in tokens {
        let [issue, expiry, max] = [token.issue_ms, token.expiry_ms, token.max_ms].map(date);
        let (owner, requester) = (token.owner.as_str(), token.requester.as_str());
        row([&token.id, &token.hmac, owner, requester, &list(&token.renewers), &issue, &expiry, &max])?;
    }
    Ok(())
}

fn to_json(token: &Token) -> Json {
    let principal = |principal: &Principal| Json::Text(principal.to_string());
    Json::Object(vec![
        ("tokenId", Json::Text(token.id.clone())),
        ("hmac", Json::Text(token.hmac.clone())),
        ("owner", principal(&token.owner)),
        ("requester", principal(&token.requester)),
        ("renewers", Json::Array(token.renewers.iter().map(principal).collect())),
        ("issueTimestamp", Json::Int(token.issue_ms)),
        ("expiryTimestamp", Json::Int(token.expiry_ms)),
        ("maxTimestamp", Json::Int(token.max_ms)),
    ])
}
