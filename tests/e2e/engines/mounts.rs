//! Mounts and secrets in a cluster. Any node serves them, secrets move and are deleted with their
//! mount, a cubbyhole is deleted with its token, and failover loses nothing.

use tenure_client::proto::{CreateTokenRequest, MountRequest, WriteRequest, WriteResponse};
use tenure_client::{Client, Error};

use crate::{
    TestResult, create_token, run, single_node, stable_cluster, three_nodes, token_request,
};

async fn mount(client: &Client, path: &str, kind: &str) -> TestResult {
    let request =
        MountRequest { path: path.to_owned(), r#type: kind.to_owned(), ..MountRequest::default() };
    client.mount(request).await?;
    Ok(())
}

async fn write(client: &Client, path: &str, data: &str) -> Result<WriteResponse, Error> {
    let request = WriteRequest {
        path: path.to_owned(),
        data: data.as_bytes().to_vec(),
        ..WriteRequest::default()
    };
    client.write(request).await
}

async fn read(client: &Client, path: &str) -> TestResult<String> {
    let read = client.read(path, b"").await?;
    Ok(String::from_utf8_lossy(&read.data).into_owned())
}

/// Checks that a call failed with `reason`.
fn ensure_reason<T>(result: Result<T, Error>, reason: &str) -> TestResult {
    match result {
        Ok(_) => Err(failure!("succeeded, expected {reason}")),
        Err(error) if error.reason() == Some(reason) => Ok(()),
        Err(error) => Err(failure!("{error}, not {reason}")),
    }
}

/// Writes through one node and reads through all. Then moves, unmounts and recreates the mount.
#[test]
fn secrets_through_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        for first_node in 0..3 {
            let root = cluster.root_at(first_node)?;
            let next = cluster.root_at((first_node + 1) % 3)?;
            let (kv1_mount, kv2_mount) =
                (format!("one{first_node}"), format!("team/two{first_node}"));
            mount(&root, &kv1_mount, "kv").await?;
            // Another node accepts a write to a mount that was just created.
            let path = format!("{kv1_mount}/a/b");
            let data = r#"{"n":12345678901234567890123,"z":1,"a":2}"#;
            write(&next, &path, data).await?;
            mount(&next, &kv2_mount, "kv-v2").await?;
            let versioned = format!("{kv2_mount}/data/a");
            let body = r#"{"data":{"k":"v"},"options":{"cas":0}}"#;
            write(&root, &versioned, body).await?;
            ensure_reason(write(&next, &versioned, body).await, "CAS_MISMATCH")?;
            for index in 0..3 {
                let node = cluster.root_at(index)?;
                ensure!(read(&node, &path).await? == data, "the secret read back differs");
                let actual = read(&node, &versioned).await?;
                ensure!(actual.contains(r#""data":{"k":"v"}"#), "{actual}");
                let listed = node.list(&kv1_mount, 0, "").await?;
                ensure!(listed.keys == ["a/"], "{:?}", listed.keys);
                let found = node.get_mount(&path).await?;
                ensure!(found.path == format!("{kv1_mount}/"), "{}", found.path);
            }
            let moved = format!("moved{first_node}");
            next.remount(&kv1_mount, &moved).await?;
            ensure_reason(root.read(&path, b"").await, "MOUNT_NOT_FOUND")?;
            let moved_data = read(&root, &format!("{moved}/a/b")).await?;
            ensure!(moved_data == data, "the secret differs after the remount");
            next.unmount(&moved).await?;
            mount(&root, &moved, "kv").await?;
            let gone = next.read(&format!("{moved}/a/b"), b"").await;
            ensure_reason(gone, "SECRET_NOT_FOUND")?;
            let listed = next.list(&moved, 0, "").await;
            ensure_reason(listed, "SECRET_NOT_FOUND")?;
        }
        Ok(())
    });
}

#[test]
fn cubbyhole_is_private_and_deleted_with_its_token() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.root_at(0)?;
        let (token, accessor) = create_token(&root, token_request("owner")).await?;
        let (other, _) = create_token(&root, token_request("other")).await?;
        let owner_client = cluster.node(1)?.client_with_token(&token);
        write(&owner_client, "cubbyhole/a", r#"{"k":"v"}"#).await?;
        for index in 0..3 {
            let owner = cluster.node(index)?.client_with_token(&token);
            ensure!(
                read(&owner, "cubbyhole/a").await? == r#"{"k":"v"}"#,
                "the secret read back differs"
            );
            let non_owner = cluster.node(index)?.client_with_token(&other);
            for client in [non_owner, cluster.root_at(index)?] {
                ensure_reason(client.read("cubbyhole/a", b"").await, "SECRET_NOT_FOUND")?;
            }
            let unprivileged = cluster.node(index)?.client_with_token(&other);
            ensure_reason(unprivileged.read("secret/a", b"").await, "PERMISSION_DENIED")?;
            ensure_reason(unprivileged.list_mounts().await, "PERMISSION_DENIED")?;
        }
        ensure_reason(root.unmount("cubbyhole").await, "BUILT_IN_MOUNT")?;
        root.revoke_accessor(&accessor).await?;
        ensure_reason(owner_client.read("cubbyhole/a", b"").await, "INVALID_TOKEN")
    });
}

#[test]
#[ignore = "system: elections"]
fn a_change_of_leader_keeps_mounts_and_secrets() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let client = cluster.root_at(0)?;
        mount(&client, "kv", "kv-v2").await?;
        for index in 0..20 {
            let path = format!("kv/data/f{}/{index}", index % 3);
            let body = format!(r#"{{"data":{{"n":{index}}}}}"#);
            write(&client, &path, &body).await?;
        }
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        let new = cluster.wait_active_except(&[active]).await?;
        let root = cluster.root_at(new)?;
        for index in 0..20 {
            let data = read(&root, &format!("kv/data/f{}/{index}", index % 3)).await?;
            ensure!(data.contains(&format!(r#"{{"n":{index}}}"#)), "{data}");
        }
        let listed = root.list("kv/metadata/", 2, "").await?;
        ensure!(!listed.next_page_token.is_empty(), "the list has only one page");
        let second_page = root.list("kv/metadata/", 2, &listed.next_page_token).await;
        let second_page = second_page?.keys.len();
        ensure!(second_page + listed.keys.len() == 3, "{second_page} on page 2");
        Ok(())
    });
}

/// Returns all pages of a list.
async fn pages(client: &Client, path: &str, size: u32) -> TestResult<Vec<Vec<String>>> {
    let (mut pages, mut token) = (Vec::new(), String::new());
    loop {
        let page = client.list(path, size, &token).await?;
        pages.push(page.keys);
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(pages);
        }
    }
}

/// Lists under `sys/` and `auth/` are paginated like lists of secrets.
#[test]
fn lists_of_sys_and_auth_have_pages() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root_at(0)?;
        // The policy limits pages to two names, and filters out unreadable ones.
        let rule = r#"path "sys/policies/acl" {
  capabilities = ["list"]
  pagination_limit = 2
  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
}
path "sys/policies/acl/p*" { capabilities = ["read"] }"#;
        for name in ["p0", "p1", "p2", "p3", "p4"] {
            root.write_policy(name, rule).await?;
        }
        let mut all = root.list_policies().await?;
        all.sort();
        for node in &cluster.nodes {
            let root = node.client_with_token(&cluster.root());
            let listed = pages(&root, "sys/policies/acl", 3).await?;
            let expected: Vec<_> = all.chunks(3).map(<[String]>::to_vec).collect();
            ensure!(listed == expected, "{listed:?}");
            // Each page consumes one of the token's three uses, so this also checks that no extra
            // request is needed to detect the last page. Requests with a use-limited token are
            // served by the active node.
            let request = CreateTokenRequest {
                policies: vec!["p0".to_owned()],
                num_uses: Some(3),
                ..token_request("lister")
            };
            let (token, _) = create_token(&root, request).await?;
            let listed = pages(&node.client_with_token(&token), "sys/policies/acl", 0).await?;
            ensure!(listed == [vec!["p0", "p1"], vec!["p2", "p3"], vec!["p4"]], "{listed:?}");
        }
        for role in ["auth/token/roles/a", "auth/token/roles/b"] {
            write(&root, role, "{}").await?;
        }
        let first = root.list("auth/token/roles", 1, "").await?;
        ensure!(first.keys == ["a"], "{first:?}");
        // If the remaining names are deleted, the next page is empty and final.
        root.delete("auth/token/roles/b").await?;
        let last = root.list("auth/token/roles", 1, &first.next_page_token);
        let last = last.await?;
        ensure!(last.keys.is_empty() && last.next_page_token.is_empty(), "{last:?}");
        ensure_reason(root.list("sys/policies/acl", 1, "x").await, "INVALID_ARGUMENT")
    });
}

/// Invalid input is rejected with the right reason and changes nothing.
#[test]
fn invalid_input_is_rejected() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root_at(0)?;
        mount(&root, "kv", "kv").await?;
        let deep = format!(r#"{{"k":{}"#, "[".repeat(100_000));
        for path in ["", "/", "kv/../kv/a", "kv//a", "kv/a\n", "kv/a/", "/kv/a"] {
            let wrong = write(&root, path, r#"{"k":1}"#).await;
            ensure_reason(wrong, "INVALID_ARGUMENT")
                .map_err(|error| format!("{path:?}: {error}"))?;
        }
        for data in ["", "{}", "[]", "null", "{", deep.as_str()] {
            ensure_reason(write(&root, "kv/a", data).await, "INVALID_ARGUMENT")?;
        }
        let huge = format!(r#"{{"k":"{}"}}"#, "x".repeat(1 << 20));
        ensure_reason(write(&root, "kv/a", &huge).await, "TOO_LARGE")?;
        let large = format!(r#"{{"k":"{}"}}"#, "x".repeat(1_000_000));
        write(&root, "kv/large", &large).await?;
        ensure!(read(&root, "kv/large").await? == large, "the secret was truncated");
        ensure_reason(root.read("kv/a", b"").await, "SECRET_NOT_FOUND")?;
        for (path, kind, reason) in [
            ("kv", "kv", "MOUNT_PATH_IN_USE"),
            ("kv/under", "kv", "MOUNT_PATH_IN_USE"),
            ("sys/x", "kv", "INVALID_ARGUMENT"),
            ("a/..", "kv", "INVALID_ARGUMENT"),
            ("a", "cubbyhole", "INVALID_ARGUMENT"),
            ("a", "", "INVALID_ARGUMENT"),
        ] {
            let request = MountRequest {
                path: path.to_owned(),
                r#type: kind.to_owned(),
                ..MountRequest::default()
            };
            ensure_reason(root.mount(request).await, reason)?;
        }
        Ok(())
    });
}
