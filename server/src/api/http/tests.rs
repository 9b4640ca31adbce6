//! Tests of the HTTP adapter that need no running node.

use tenure_proto::v1;
use tonic::Extensions;

use super::*;

mod declarations;
mod openapi;
mod rules;

/// The raw parameters may be large and hold secrets, and a standby would forward them.
#[test]
fn rejected_request_drops_its_raw_parameters() {
    let caller = HttpCaller {
        metadata: MetadataMap::new(),
        extensions: Extensions::new(),
        path: "sys/none".to_owned(),
        raw_parameters: Some(RawParameters(r#"{"a":"b"}"#.into())),
    };
    let request = caller.rejected_request(Refused::no_route());
    assert_eq!(request.get_ref().path(), "sys/none");
    assert!(request.extensions().get::<RawParameters>().is_none());
    let call = caller.request(v1::LookupSelfRequest::default());
    assert!(call.extensions().get::<RawParameters>().is_some());
}

/// Parses a body as the call `C` on the given route.
fn parse_as<C: HttpCall>(pattern: &'static str, body: &str) -> Result<C, Error> {
    C::from_http(&mut input(pattern, body)?)
}

fn input(pattern: &'static str, body: &str) -> Result<Input, Error> {
    Ok(Input {
        pattern,
        captures: vec!["captured".to_owned()],
        fields: Fields::from_json(body.as_bytes())?,
        own_token: Some("own".to_owned()),
        ..Input::default()
    })
}

#[test]
fn token_create_accepts_vault_fields() {
    let create = |body| parse_as::<v1::CreateTokenRequest>("/v1/auth/token/create", body);
    let empty = create("").ok().unwrap();
    assert_eq!(
        empty,
        v1::CreateTokenRequest {
            ..Default::default()
        }
    );
    let all_fields = create(
        r#"{"id":"custom","policies":["a"],"meta":{"k":1},"display_name":"d","num_uses":"3",
            "no_parent":true,"no_default_policy":"true","renewable":false,"ttl":"1h",
            "explicit_max_ttl":7200,"period":"2h","type":"batch"}"#,
    );
    let duration = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
    let expected = v1::CreateTokenRequest {
        id: Some("custom".into()),
        policies: vec!["a".into()],
        meta: [("k".into(), "1".into())].into(),
        display_name: "d".into(),
        num_uses: Some(3),
        no_parent: true,
        no_default_policy: true,
        renewable: Some(false),
        ttl: duration(3600),
        explicit_max_ttl: duration(7200),
        period: duration(7200),
        r#type: v1::TokenType::Batch.into(),
        ..Default::default()
    };
    assert_eq!(all_fields.ok().unwrap(), expected);
    let parse_ok = |body| create(body).ok().unwrap();
    assert_eq!(parse_ok(r#"{"policies":"a,b"}"#).policies, ["a,b"]);
    assert_eq!(parse_ok(r#"{"lease":"90"}"#).ttl, duration(90));
    assert_eq!(parse_ok(r#"{"num_uses":0}"#).num_uses, None);
    for bad in [
        r#"{"num_uses":-1}"#,
        r#"{"num_uses":"many"}"#,
        r#"{"ttl":"-5s"}"#,
        r#"{"ttl":-5}"#,
        r#"{"ttl":"bogus"}"#,
        r#"{"period":"-1s"}"#,
        r#"{"explicit_max_ttl":"-1s"}"#,
        r#"{"meta":"str"}"#,
        r#"{"type":"other"}"#,
        r#"{"policies":{"a":1}}"#,
    ] {
        let error = create(bad).err().map(|error| error.code);
        assert_eq!(error, Some(Code::InvalidArgument), "{bad}");
    }
    let orphan = parse_as::<v1::CreateTokenRequest>("/v1/auth/token/create-orphan", "{}");
    assert!(orphan.is_ok_and(|call| call.orphan && !call.no_parent));
    let role = parse_as::<v1::CreateTokenRequest>("/v1/auth/token/create/{role}", "{}");
    assert!(role.is_ok_and(|call| call.role == "captured"));
}

#[test]
fn token_lookup_defaults_to_the_caller() {
    let lookup = |body| parse_as::<v1::LookupTokenRequest>("/v1/auth/token/lookup", body);
    assert!(lookup(r#"{"token":"x"}"#).is_ok_and(|call| call.token == "x"));
    assert!(lookup("{}").is_ok_and(|call| call.token == "own"));
}

/// `jq -Rs` and `base64` include the trailing newline of a file or pipe. It is trimmed from parsed
/// values, but kept in free-text fields.
#[test]
fn trailing_newlines_are_trimmed_from_parsed_values() {
    let renew = |body| parse_as::<v1::RenewTokenRequest>("/v1/auth/token/renew", body);
    let renewed = renew(r#"{"token":"hvs.x\n","increment":"1h\r\n"}"#)
        .ok()
        .unwrap();
    assert_eq!(renewed.token, "hvs.x");
    assert_eq!(renewed.increment.unwrap().seconds, 3600);
    let create = |body| parse_as::<v1::CreateTokenRequest>("/v1/auth/token/create", body);
    let text = r#"{"num_uses":"3\n","renewable":"false\n","display_name":"a\n","ttl":""}"#;
    let created = create(text).ok().unwrap();
    assert_eq!(
        (created.num_uses, created.renewable),
        (Some(3), Some(false))
    );
    assert_eq!((created.display_name.as_str(), created.ttl), ("a\n", None));
    // Only an empty string is unset. A blank one must not remove a limit.
    assert!(create(r#"{"ttl":"\n"}"#).is_err());
    let share = |body: &str| parse_as::<v1::UpdateRekeyRequest>("/v1/sys/rotate/root/update", body);
    for key in ["00ff01\\n", "AP8B\\n", "AP\\n8B"] {
        let read = share(&format!(r#"{{"key":"{key}","nonce":"n\n"}}"#))
            .ok()
            .unwrap();
        assert_eq!(
            (read.share, read.nonce.as_str()),
            (vec![0, 0xff, 1], "n"),
            "{key}"
        );
    }
}

#[test]
fn rejected_requests_round_trip_through_protobuf() {
    for call in [
        Refused::no_route(),
        Refused::unsupported_operation(),
        Refused::from_error(&Error::invalid_argument("x")),
        Refused::from_error(&Error::new(Code::Unimplemented, "NOT_OFFERED", "x")),
    ] {
        let bytes = prost::Message::encode_to_vec(&call);
        let decoded: Refused = prost::Message::decode(bytes.as_slice()).unwrap();
        assert_eq!(decoded, call);
    }
}

#[test]
fn num_uses_is_encoded_as_in_vault() {
    assert_eq!([None, Some(0), Some(5)].map(num_uses), [0, -1, 5]);
}
