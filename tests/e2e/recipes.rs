//! Runs the guides in `docs/`. Each request in a guide is sent in order, rotating through the
//! nodes.

use std::collections::BTreeMap;

use tenure_tests::server_cluster::{Outcome, ServerCluster};

use crate::ensure;
use crate::http_client::Http;

/// Sends the requests in a page's ```` ```http ```` blocks, and returns the saved variables.
///
/// A line `# name = path.in.response` saves a value, which later requests use as `{{name}}`. A line
/// `# refused: 403` expects that status.
pub async fn follow(cluster: &ServerCluster, page: &str) -> Outcome<BTreeMap<String, String>> {
    follow_with(cluster, page, &[]).await
}

/// Like [`follow`], with some variables predefined.
pub async fn follow_with(
    cluster: &ServerCluster,
    page: &str,
    given: &[(&str, &str)],
) -> Outcome<BTreeMap<String, String>> {
    let (root, given) = (cluster.root(), given.iter().copied());
    let mut known: BTreeMap<_, _> = (given.chain([("root", root.expose())]))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let requests = page.split("```http\n").skip(1);
    let requests: Vec<_> = requests
        .filter_map(|rest| rest.split("```").next())
        .collect();
    ensure(requests.len() > 10, || "the page has no requests".into())?;
    for (index, request) in requests.into_iter().enumerate() {
        let (request, notes) = request.split_once("\n# ").unwrap_or((request, ""));
        let request = known
            .iter()
            .fold(request.to_owned(), |text, (name, value)| {
                text.replace(&format!("{{{{{name}}}}}"), value)
            });
        let (head, body) = request.split_once("\n\n").unwrap_or((&request, ""));
        let (line, headers) = head.trim().split_once('\n').unwrap_or((head.trim(), ""));
        let (verb, target) = line.split_once(' ').ok_or("no request line")?;
        let headers: String = headers.lines().map(|line| format!("{line}\r\n")).collect();
        let mut http = Http::to(cluster, index % cluster.nodes.len(), "").await?;
        let answer = http.send(verb, target, &headers, body.trim()).await?;
        let mut is_refused = false;
        for note in notes.lines().map(|note| note.trim_start_matches("# ")) {
            if let Some(status) = note.strip_prefix("refused: ") {
                is_refused = answer.status.to_string() == status;
            } else if let Some((name, place)) = note.split_once(" = ") {
                let value = answer.text(&format!("/{}", place.replace('.', "/")))?;
                known.insert(name.to_owned(), value);
            }
        }
        ensure(is_refused || answer.status < 300, || {
            format!("{line}: {answer:?}")
        })?;
    }
    Ok(known)
}
