//! Tests that a rotation forgets the old key only when it is gone.

use super::*;

/// Replaces the response to `action`, if one of `signers` signs it. The action then has no effect.
fn intercept(
    cluster: &mut TestCluster,
    user: &MockIamUser,
    (action, signers): (&'static str, &'static [&'static str]),
    response: AwsOutcome,
) {
    let user = user.clone();
    cluster.aws = Box::new(move |call| {
        let signer = call
            .account
            .keys
            .as_ref()
            .map_or("", |keys| keys.id.as_str());
        match &call.operation {
            AwsOperation::Action(sent) if sent.name == action && signers.contains(&signer) => {
                response.clone()
            }
            _ => user.respond(call),
        }
    });
}

#[test]
fn the_reply_that_is_saved_for_a_retry_warns_about_the_old_key() {
    let (mut cluster, _) = aws_cluster();

    let rotated = cluster.request("aws/config/rotate-root", TestRequest::Write(b"{}"));
    let warnings = rotated.unwrap().warnings;
    assert!(matches!(&warnings[..], [only] if only.contains("K0 is not confirmed")));
}

#[test]
fn the_new_key_deletes_an_old_key_that_cannot_delete_itself() {
    for code in ["InvalidClientTokenId", "NoSuchEntity", "AccessDenied"] {
        let (mut cluster, user) = aws_cluster();
        rotate(&mut cluster).unwrap();
        intercept(
            &mut cluster,
            &user,
            ("DeleteAccessKey", &["K0"]),
            rejection(code),
        );

        cluster.run_periodic("aws");
        assert_eq!(*user.keys.borrow(), ["K1"], "{code}");
    }
}

#[test]
fn the_old_key_is_remembered_until_iam_stops_listing_it() {
    for response in [
        rejection("InvalidClientTokenId"),
        rejection("NoSuchEntity"),
        success(&[]),
    ] {
        let (mut cluster, user) = aws_cluster();
        rotate(&mut cluster).unwrap();
        intercept(
            &mut cluster,
            &user,
            ("DeleteAccessKey", &["K0", "K1"]),
            response,
        );
        assert!(
            rotate(&mut cluster)
                .unwrap_err()
                .reason
                .starts_with("SYSTEM_")
        );

        intercept(
            &mut cluster,
            &user,
            ("DeleteAccessKey", &["K0"]),
            success(&[]),
        );
        rotate(&mut cluster).unwrap();
        assert_eq!(*user.keys.borrow(), ["K1", "K2"]);
    }
}

#[test]
fn an_old_key_that_is_configured_again_is_not_deleted() {
    let (mut cluster, user) = aws_cluster();
    rotate(&mut cluster).unwrap();
    let old = json!({"access_key": "K0", "secret_key": "canary"});
    cluster.write("aws/config/root", old).unwrap();

    cluster.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K0", "K1"]);
}

#[test]
fn another_users_key_gets_a_warning_and_still_deletes_the_old_key() {
    let other_user = success(&[("UserName", "other"), ("AccessKeyId", "X")]);
    for list in [other_user, rejection("AccessDenied")] {
        let (mut cluster, user) = aws_cluster();
        rotate(&mut cluster).unwrap();
        intercept(&mut cluster, &user, ("ListAccessKeys", &["X"]), list);

        let config = br#"{"access_key": "X", "secret_key": "s"}"#;
        let written = cluster.request(
            "aws/config/root",
            TestRequest::from_verb(Verb::Write, config),
        );
        let warnings = written.unwrap().warnings;
        assert!(
            warnings[0].contains("access key K0 is not confirmed"),
            "{warnings:?}"
        );

        cluster.run_periodic("aws");
        assert_eq!(*user.keys.borrow(), ["K1"]);
    }
}
