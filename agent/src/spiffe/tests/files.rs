use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::json;

use super::{Ca, ID, State};
use crate::spiffe::files::Files;

#[test]
fn the_files_hold_the_identity_and_the_bundle() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), Ca::new());
    let (dir, svid) = (dir.path().join("new"), ca.issue(2999));
    let state = ca.state(Some(svid.clone()), json!([]));
    Files::open(&dir).unwrap().write(&state).unwrap();

    let read = |name| {
        let mode = fs::metadata(dir.join(name)).unwrap().permissions().mode();
        let blocks = tenure_pem::decode(&fs::read_to_string(dir.join(name)).unwrap()).unwrap();
        let blocks = blocks.iter().map(|block| block.der.to_vec());
        (mode & 0o777, blocks.collect::<Vec<_>>())
    };
    let identity = vec![svid.leaf.der.clone(), svid.key.to_vec()];
    assert_eq!(read("identity.pem"), (0o640, identity));
    assert_eq!(read("bundle.pem"), (0o644, vec![ca.0.der().to_vec()]));
}

#[test]
fn an_identity_from_an_earlier_run_stays_until_it_is_rejected() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), Ca::new());
    let files = Files::open(dir.path()).unwrap();
    let denied = State {
        is_denied: true,
        ..State::default()
    };

    for (state, stays) in [
        (State::default(), true),
        (ca.state(None, json!([])), true),
        (ca.state(None, json!([{"id": ID}])), false),
        (Ca::new().state(None, json!([])), false),
        (denied, false),
    ] {
        let earlier = ca.state(Some(ca.issue(2999)), json!([]));
        files.write(&earlier).unwrap();
        let left = files.write(&state).unwrap();
        assert_eq!(dir.path().join("identity.pem").exists(), stays);
        assert_eq!(
            left.is_some_and(|leaf| leaf.remaining() > Duration::ZERO),
            stays
        );
    }
}

#[test]
fn an_expired_identity_is_deleted_without_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("identity.pem");
    let pem = tenure_pem::encode_file("CERTIFICATE", &Ca::new().issue(2001).leaf.der);
    fs::write(&path, pem).unwrap();

    Files::open(dir.path())
        .unwrap()
        .write(&State::default())
        .unwrap();
    assert!(!path.exists());
}

#[test]
fn no_identity_is_written_before_its_bundle() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), Ca::new());
    fs::create_dir(dir.path().join("bundle.pem")).unwrap();

    let state = ca.state(Some(ca.issue(2999)), json!([]));
    assert!(Files::open(dir.path()).unwrap().write(&state).is_err());
    assert!(!dir.path().join("identity.pem").exists());
}
