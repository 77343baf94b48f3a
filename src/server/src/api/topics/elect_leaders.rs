//! ElectLeaders (key 43, v0-2): the preferred leader, or any where there is none (KIP-183, 460).

use crate::api::RequestContext;
use crate::api::error_response::ErrorResponse;
use crate::api::reply::Close;
use crate::shard::{Shard, change_metadata};
use corelog_base::ErrorCode;
use corelog_cluster::controller::{Decision, await_handovers, elect_leaders};
use corelog_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelog_ring::runtime;
use std::time::Duration;

const UNCLEAN: i8 = 1;
/// How long an election waits for live brokers to report their logs or to hand over, and how often it looks.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: ElectLeadersRequest) -> Result<ElectLeadersResponse, Close> {
    let (node, asked) = (ctx.local_node(), request.clone());
    let elected = if ctx.shard.is_controller() {
        let shard = ctx.shard.clone();
        // A task of its own, because a handler is not always polled.
        runtime::spawn(async move { elect_in_cluster(&shard, &asked).await }).await
    } else {
        change_metadata(&ctx.shard, move |image, _| elect_leaders(image, &asked, node)).await
    };
    Ok(elected.unwrap_or_else(|error| request.error_response(ctx.api_version, error, None)))
}

async fn elect_in_cluster(shard: &Shard, request: &ElectLeadersRequest) -> Result<ElectLeadersResponse, ErrorCode> {
    let deadline = shard.now().mono.plus(WAIT_MAX);
    let mut response = loop {
        let elected = shard.control.decide(|controller, image, at| {
            if request.election_type == UNCLEAN && at.now.mono < deadline && controller.expects_log_ends(image, at.now)
            {
                return Decision::unchanged(None);
            }
            let Decision { records, response } = controller.elect_leaders(image, request, at.now);
            Decision { records, response: Some(response) }
        });
        match elected.await? {
            Some(response) => break response,
            None => runtime::sleep(POLL_INTERVAL).await,
        }
    };
    while shard.control.decide(|_, image, _| Decision::unchanged(await_handovers(image, &mut response))).await?
        && shard.now().mono < deadline
    {
        runtime::sleep(POLL_INTERVAL).await;
    }
    Ok(response)
}
