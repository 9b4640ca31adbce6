//! A local HTTP server for tests of outbound requests.

use std::{collections::VecDeque, sync::Arc};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::Mutex,
};

/// Returns a mock server's response body for a request.
pub(crate) type Responder = fn(&str) -> &'static str;

/// Starts a mock server that passes each request, lowercased, to `respond`. Returns its URL and the
/// requests received.
pub(crate) async fn mock_server(
    mut respond: impl FnMut(&str) -> &'static str + Send + 'static,
) -> (String, Arc<Mutex<Vec<String>>>) {
    mock_server_with_status(move |request| {
        let body = respond(request);
        let status = match body {
            body if body.contains("ServiceFailure") => "500 Internal Server Error",
            body if body.contains("<Error>") => "400 Bad Request",
            _ => "200 OK",
        };
        (status, body.to_owned())
    })
    .await
}

/// Starts a mock server that sends these responses in order, and then repeats the last one. Each is
/// a status line with any headers, and a body.
pub(crate) async fn scripted_server(
    responses: &[(&'static str, &'static str)],
) -> (String, Arc<Mutex<Vec<String>>>) {
    let mut rest = VecDeque::from(responses.to_vec());
    let last = *rest.back().unwrap();

    mock_server_with_status(move |_| {
        let (status, body) = rest.pop_front().unwrap_or(last);
        (status, body.to_owned())
    })
    .await
}

/// Like [`mock_server`], but `respond` also returns the status line, with any headers.
pub(crate) async fn mock_server_with_status(
    mut respond: impl FnMut(&str) -> (&'static str, String) + Send + 'static,
) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let received: Arc<Mutex<Vec<String>>> = Arc::default();

    let recorder = Arc::clone(&received);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 8_192];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]).to_lowercase();

            let (status, body) = respond(&request);
            let respond = format!(
                "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );

            recorder.lock().await.push(request);
            stream.write_all(respond.as_bytes()).await.unwrap();
        }
    });

    (url, received)
}
