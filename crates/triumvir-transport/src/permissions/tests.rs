//! Walks every gRPC method, and checks the rules about forwarded calls.

use futures::FutureExt as _;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request};
use tonic::metadata::MetadataMap;

use super::*;

fn known(uri: &str) -> Caller {
    Caller::known(uri.parse().unwrap(), crate::Proof::Vouched)
}

fn admit(permissions: &Permissions, request: &mut Request<Body>) -> Result<Caller, NotAdmitted> {
    permissions.admit(request).now_or_never().unwrap()
}

fn request(path: &str, caller: Option<Caller>, named: Option<&str>) -> Request<Body> {
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = path.parse().unwrap();
    request.extensions_mut().extend(
        caller
            .map(|caller| {
                let mut extensions = tonic::codegen::http::Extensions::new();
                extensions.insert(caller);
                extensions
            })
            .unwrap_or_default(),
    );
    if let Some(named) = named {
        let named = HeaderValue::from_str(named).unwrap();
        request.headers_mut().insert(CALLER_METADATA, named);
    }
    request
}

#[test]
fn every_method_has_a_row_and_every_row_a_method() {
    let descriptors = FileDescriptorSet::decode(triumvir_wire::DESCRIPTORS).unwrap();
    let mut methods = Vec::new();
    for file in &descriptors.file {
        for service in &file.service {
            let name = format!("/{}.{}", file.package(), service.name());
            methods.extend(
                service
                    .method
                    .iter()
                    .map(|m| format!("{name}/{}", m.name())),
            );
        }
    }
    assert!(methods.len() > 25);
    for method in &methods {
        assert!(
            TABLE.iter().any(|(row, _)| row == method),
            "{method} has no row"
        );
    }
    for (row, _) in TABLE.iter().filter(|(row, _)| row.starts_with("/triumvir")) {
        assert!(
            methods.iter().any(|method| method == row),
            "{row} does not exist"
        );
    }
}

#[test]
fn a_row_refuses_every_role_that_it_does_not_name() {
    for (call, allowed) in TABLE {
        for role in Role::ALL {
            let caller = known(&format!("spiffe://shop/{role}/1"));
            let checked = check(call, Some(&caller));
            assert_eq!(checked.is_ok(), allowed.contains(&role), "{role}: {call}");
            if let Err(failure) = checked {
                assert_eq!(failure.code, Code::NotPermitted);
            }
        }
    }
}

#[test]
fn what_is_not_in_the_table_is_refused() {
    for call in [
        "/triumvir.v1.Cluster/Format",
        "/other.Service/Get",
        "DELETE /metrics",
    ] {
        assert!(check(call, Some(&known("spiffe://shop/operator/alice"))).is_err());
    }
    assert!(check("/triumvir.v1.Cluster/Status", None).is_err());
    let stranger = Caller::Stranger("no URI".into());
    assert!(check("/triumvir.v1.Cluster/Status", Some(&stranger)).is_err());
}

#[test]
fn clients_may_call_the_services_that_a_participant_adds() {
    let own = vec!["other.Service", "triumvir.v1.KeyValue"];
    let permissions = Permissions::of_participant("stock", own);
    let call = |path, uri| admit(&permissions, &mut request(path, Some(known(uri)), None));
    assert!(call("/other.Service/Get", "spiffe://shop/client/web").is_ok());
    assert!(call("/other.Service/Get", "spiffe://shop/participant/a").is_err());
    assert!(call("/other.Services/Get", "spiffe://shop/client/web").is_err());
    assert!(call("/triumvir.v1.KeyValue/Locks", "spiffe://shop/client/web").is_err());
    // The certificate may name the participants that the client may use.
    for path in ["/other.Service/Get", "/triumvir.v1.KeyValue/Get"] {
        assert!(call(path, "spiffe://shop/client/web/orders/stock").is_ok());
        assert!(call(path, "spiffe://shop/client/web/orders").is_err());
    }
    assert!(
        call(
            "/grpc.health.v1.Health/Check",
            "spiffe://shop/client/web/orders"
        )
        .is_ok()
    );
}

#[test]
fn only_a_replica_may_name_another_caller() {
    const ADD: &str = "/triumvir.v1.Cluster/AddMember";
    let (alice, web) = ("spiffe://shop/operator/alice", "spiffe://shop/client/web");
    let admit = |direct: &str, named| {
        let mut request = request(ADD, Some(known(direct)), named);
        let admitted = admit(&Permissions::default(), &mut request);
        admitted.map(|_| caller(&MetadataMap::from_headers(request.headers().clone())).unwrap())
    };
    // A replica forwards the operator's call, but cannot make it for itself.
    assert_eq!(
        admit("spiffe://shop/replica/2", Some(alice))
            .unwrap()
            .to_string(),
        alice
    );
    assert!(admit("spiffe://shop/replica/2", None).is_err());
    // The table is checked again for the original caller.
    assert!(admit("spiffe://shop/replica/2", Some(web)).is_err());
    assert!(
        admit(
            "spiffe://shop/replica/2",
            Some("spiffe://other/operator/eve")
        )
        .is_err()
    );
    // Others cannot pretend to be somebody else.
    assert!(admit(web, Some(alice)).is_err());
    assert_eq!(admit(alice, Some(web)).unwrap().to_string(), alice);
}

#[test]
fn a_call_is_relayed_only_for_the_bearer_of_a_token() {
    let alice = Some(known("spiffe://shop/operator/alice"));
    let mut request = request("/triumvir.v1.Cluster/AddMember", alice, None);
    let to = HeaderValue::from_static("127.0.0.1:7402");
    request.headers_mut().insert(crate::RELAY_METADATA, to);
    admit(&Permissions::default(), &mut request).unwrap();
    assert!(!request.headers().contains_key(crate::RELAY_METADATA));
}

#[test]
fn the_leader_refuses_a_revoked_certificate_that_a_follower_has_accepted() {
    use triumvir_wire::v1;
    let gate = crate::Gate::default();
    let kind = Some(v1::revoked::Kind::Certificate("A1".to_owned()));
    let entries = vec![v1::Revocation {
        revoked: Some(v1::Revoked { kind }),
        ..Default::default()
    }];
    gate.revocations().learn(&v1::Revocations {
        version: 1,
        entries,
        ..Default::default()
    });
    let leader = Permissions::default().behind(gate);
    for (serial, admitted) in [("A1", false), ("B2", true)] {
        let proof = crate::Proof::Certificate(serial.parse().unwrap());
        let alice = Caller::known("spiffe://shop/operator/alice".parse().unwrap(), proof);
        let follower = Some(known("spiffe://shop/replica/2"));
        let mut request = request("/triumvir.v1.Cluster/AddMember", follower, None);
        let mut metadata = MetadataMap::new();
        Origin::from(&alice).forward(&mut metadata);
        *request.headers_mut() = metadata.into_headers();
        assert_eq!(admit(&leader, &mut request).is_ok(), admitted);
    }
}

#[test]
fn a_caller_in_clear_text_has_no_identity() {
    let named = Some("spiffe://shop/operator/alice");
    let mut request = request(
        "/triumvir.v1.Cluster/Status",
        Some(Caller::ClearText),
        named,
    );
    admit(&Permissions::default(), &mut request).unwrap();
    assert!(request.headers().get(CALLER_METADATA).is_none());
}
