//! A minimal HTTP/1.1 server for faking external services. It serves one request per connection.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::TestResult;

/// Reads a request and passes its head and body to `handler`, which returns a status such as `200
/// OK` and a body.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    handler: impl FnOnce(&str, &str) -> TestResult<(&'static str, String)>,
) -> TestResult {
    let mut bytes = Vec::new();
    let (head, body) = loop {
        let mut part = [0; 4096];
        let read = stream.read(&mut part).await?;
        bytes.extend_from_slice(&part[..read]);
        let all = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = all.split_once("\r\n\r\n") {
            let length = head.to_lowercase();
            let length = length.split("content-length: ").nth(1).unwrap_or("0");
            let length: usize = length.lines().next().unwrap_or("0").parse()?;
            if body.len() >= length {
                break (head.to_owned(), body.to_owned());
            }
        }
        if read == 0 {
            bail!("truncated request");
        }
    };
    let (status, body) = handler(&head, &body)?;
    let length = body.len();
    let reply =
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    Ok(stream.write_all(reply.as_bytes()).await?)
}
