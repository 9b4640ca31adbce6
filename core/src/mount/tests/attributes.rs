//! Mount attributes and the cluster version.

use super::*;
use crate::state::MountAttributes;

fn mount_with_attributes(
    mount_path: &str,
    configure: impl FnOnce(&mut MountAttributes),
) -> NewMount {
    let mut new = kv(mount_path);
    configure(&mut new.attributes);
    new
}

fn attributes_change(configure: impl FnOnce(&mut AttributesChange)) -> MountChange {
    let mut change = MountChange::default();
    configure(&mut change.attributes);
    change
}

#[test]
fn attributes_are_stored_and_survive_other_changes() {
    let (mut cluster, root) = TestCluster::with_root(1);
    for new in [
        mount_with_attributes("seal_wrap", |attributes| attributes.seal_wrap = true),
        mount_with_attributes("local", |attributes| attributes.local = true),
        mount_with_attributes("external_entropy_access", |attributes| {
            attributes.external_entropy_access = true
        }),
        mount_with_attributes("force_no_cache", |attributes| {
            attributes.force_no_cache = true
        }),
        mount_with_attributes("listing_visibility", |attributes| {
            attributes.listing_visibility = "unauth".into()
        }),
        mount_with_attributes("passthrough_request_headers", |attributes| {
            attributes.passthrough_request_headers = vec!["A".into()]
        }),
        mount_with_attributes("allowed_response_headers", |attributes| {
            attributes.allowed_response_headers = vec!["A".into()]
        }),
    ] {
        cluster.mount(&root, new.clone()).unwrap();
        // An unrelated change reads the stored record and keeps its attributes.
        let tuned = cluster
            .tune(&root, new.path.as_str(), version("2"))
            .unwrap();
        assert_eq!(tuned.mount.attributes, new.attributes);
    }
}

#[test]
fn attributes_that_act_like_the_defaults_are_stored_and_flags_can_be_tuned() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let new = mount_with_attributes("a", |attributes| {
        attributes.listing_visibility = "hidden".into();
        attributes.generic_alias = true;
    });
    let mounted = cluster.mount(&root, new.clone()).unwrap();
    assert_eq!(mounted.mount.attributes, new.attributes);

    let seal_wrap = attributes_change(|change| change.seal_wrap = Some(true));
    let tuned = cluster.tune(&root, "a", seal_wrap).unwrap();
    assert!(tuned.mount.attributes.seal_wrap);
}

#[test]
fn invalid_attributes_are_rejected_by_name() {
    let (mut cluster, root) = TestCluster::with_root(1);
    for new in [
        mount_with_attributes("listing_visibility", |attributes| {
            attributes.listing_visibility = "public".into()
        }),
        mount_with_attributes("passthrough_request_headers", |attributes| {
            attributes.passthrough_request_headers = vec![String::new(); 257]
        }),
        mount_with_attributes("allowed_response_headers", |attributes| {
            attributes.allowed_response_headers = vec!["A\r\nB".into()]
        }),
    ] {
        let error = cluster.mount(&root, new.clone()).unwrap_err().to_string();
        assert!(error.starts_with(new.path.as_str()), "{error}");
    }
}
