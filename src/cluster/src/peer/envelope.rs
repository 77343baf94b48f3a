//! A client's request inside a broker's, so that the controller authorizes the client (KIP-590). Pure.

use bytes::Bytes;
use corelog_base::ErrorCode;
use corelog_metadata::image::acls::GROUP_PREFIX;
use corelog_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, RequestHeader, ResponseHeader};
use corelog_protocol::{DecodeError, Decoder, EncodeError, Encoder, Message, Request, Str};
use corelog_security::Principal;
use std::net::IpAddr;

const PRINCIPAL_VERSION: i16 = 0;

/// The client on whose behalf a request is forwarded.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Who it is.
    pub principal: Principal,
    /// It logged in with a delegation token, and so may not ask for further ones.
    pub by_delegation_token: bool,
    /// For ACLs that name a host.
    pub address: IpAddr,
    /// For the controller's quotas.
    pub client_id: Option<Str>,
}

/// Wraps `request` as `origin` would send it in `version`.
pub fn wrap<R: Request>(origin: &Origin, request: &R, version: i16) -> Result<EnvelopeRequest, EncodeError> {
    let header = RequestHeader {
        request_api_key: R::KEY,
        request_api_version: version,
        correlation_id: 0,
        client_id: origin.client_id.clone(),
    };
    let mut data = Encoder::new();
    header.encode(&mut data, R::API.request_header_version(version))?;
    request.encode(&mut data, version)?;
    wrap_bytes(origin, data.into_bytes()?)
}

/// Wraps a request that is already encoded.
pub fn wrap_bytes(origin: &Origin, request_data: Bytes) -> Result<EnvelopeRequest, EncodeError> {
    let address = match origin.address.to_canonical() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    Ok(EnvelopeRequest {
        request_data,
        request_principal: Some(principal(origin)?),
        client_host_address: address.into(),
    })
}

/// The client of a forwarded request. Its client id is in the request's own header.
pub fn origin(request: &EnvelopeRequest) -> Result<Origin, ErrorCode> {
    let mut data = Decoder::new(request.request_principal.clone().unwrap_or_default());
    let version = data.i16().ok().filter(|version| *version == PRINCIPAL_VERSION);
    let principal = version.and_then(|version| DefaultPrincipalData::decode(&mut data, version).ok());
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let octets = &request.client_host_address[..];
    let address = <[u8; 4]>::try_from(octets).map(IpAddr::from).or(<[u8; 16]>::try_from(octets).map(IpAddr::from));
    Ok(Origin {
        principal: Principal::new(&principal.r#type, &principal.name).with_groups(&principal.groups),
        by_delegation_token: principal.token_authenticated,
        address: address.map_err(|_| ErrorCode::InvalidRequest)?,
        client_id: None,
    })
}

/// The response inside an Envelope response.
pub fn open<R: Request>(response_data: Bytes, version: i16) -> Result<R::Response, DecodeError> {
    let mut data = Decoder::new(response_data);
    ResponseHeader::decode(&mut data, R::API.response_header_version(version))?;
    R::Response::decode(&mut data, version)
}

/// In the format of `DefaultKafkaPrincipalBuilder`.
fn principal(origin: &Origin) -> Result<Bytes, EncodeError> {
    let principal = DefaultPrincipalData {
        r#type: origin.principal.principal_type().into(),
        name: origin.principal.name().into(),
        token_authenticated: origin.by_delegation_token,
        groups: origin.principal.groups().filter_map(|it| it.strip_prefix(GROUP_PREFIX)).map(Into::into).collect(),
    };
    let mut out = Encoder::new();
    out.i16(PRINCIPAL_VERSION);
    principal.encode(&mut out, PRINCIPAL_VERSION)?;
    out.into_bytes()
}
