//! Runs the guides in `docs/`. Each request in a guide is sent in order, rotating through the
//! nodes.

use std::collections::BTreeMap;

use tenure_tests::server_cluster::ServerCluster;

use crate::TestResult;
use crate::http_client::Http;

/// Sends the requests in a page's ```` ```http ```` blocks, and returns the saved variables.
///
/// A line `# name = path.in.response` saves a value, which later requests use as `{{name}}`. A line
/// `# refused: 403` expects that status.
pub async fn send_requests(
    cluster: &ServerCluster,
    page: &str,
) -> TestResult<BTreeMap<String, String>> {
    send_requests_with(cluster, page, &[]).await
}

/// Like [`send_requests`], with some variables predefined.
pub async fn send_requests_with(
    cluster: &ServerCluster,
    page: &str,
    predefined: &[(&str, &str)],
) -> TestResult<BTreeMap<String, String>> {
    let (root, predefined) = (cluster.root(), predefined.iter().copied());
    let mut variables: BTreeMap<_, _> = (predefined.chain([("root", root.expose())]))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let requests = page.split("```http\n").skip(1);
    let requests: Vec<_> = requests.filter_map(|rest| rest.split("```").next()).collect();
    ensure!(requests.len() > 10, "the page has no requests");
    for (index, request) in requests.into_iter().enumerate() {
        let (request, directives) = request.split_once("\n# ").unwrap_or((request, ""));
        let request = variables.iter().fold(request.to_owned(), |text, (name, value)| {
            text.replace(&format!("{{{{{name}}}}}"), value)
        });
        let (head, body) = request.split_once("\n\n").unwrap_or((&request, ""));
        let (line, headers) = head.trim().split_once('\n').unwrap_or((head.trim(), ""));
        let (method, target) = line.split_once(' ').ok_or("no request line")?;
        let headers: String = headers.lines().map(|line| format!("{line}\r\n")).collect();
        let mut http = Http::connect(cluster, index % cluster.nodes.len(), "").await?;
        let response = http.send(method, target, &headers, body.trim()).await?;
        let mut failed_as_expected = false;
        for directive in directives.lines().map(|directive| directive.trim_start_matches("# ")) {
            if let Some(status) = directive.strip_prefix("refused: ") {
                failed_as_expected = response.status.to_string() == status;
            } else if let Some((name, json_path)) = directive.split_once(" = ") {
                let value = response.text(&format!("/{}", json_path.replace('.', "/")))?;
                variables.insert(name.to_owned(), value);
            }
        }
        ensure!(failed_as_expected || response.status < 300, "{line}: {response:?}");
    }
    Ok(variables)
}
