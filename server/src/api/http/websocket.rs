//! Delivers a subscription's events over a WebSocket (RFC 6455). The client may send only control
//! frames. Every write has a timeout, so a client that stops reading cannot keep its socket.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt};
use http::{HeaderValue, header::SEC_WEBSOCKET_ACCEPT};
use hyper::upgrade::OnUpgrade;
use tenure_edge::listen::Upgrade;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, sleep, timeout},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::server::create_response,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{HttpCaller, reply::Reply};
use crate::{
    error::Error,
    limits::{STREAM_SEND_MS_MAX, WEBSOCKET_CLOSE_MS_MAX, WEBSOCKET_PING_MS},
    streams::EventStream,
};

/// The largest payload of a control frame. A close frame uses two bytes of it for its code.
const CONTROL_FRAME_BYTES_MAX: usize = 125;

/// A valid request to open a WebSocket.
pub struct Handshake {
    accept_key: HeaderValue,
    socket: OnUpgrade,
}

impl Handshake {
    /// Validates the handshake headers of a GET request.
    ///
    /// # Errors
    /// The request is not a WebSocket handshake over HTTP/1.1.
    pub fn from_request(caller: &HttpCaller) -> Result<Self, Error> {
        let mut request = http::Request::new(());
        *request.headers_mut() = caller.metadata.clone().into_headers();
        let accept_key = create_response(&request)
            .ok()
            .and_then(|mut one| one.headers_mut().remove(SEC_WEBSOCKET_ACCEPT));
        match (accept_key, caller.extensions.get::<OnUpgrade>().cloned()) {
            (Some(accept_key), Some(socket)) => Ok(Self { accept_key, socket }),
            _ => Err(Error::invalid_argument(
                "this path requires a WebSocket handshake (version 13) over HTTP/1.1; the agent \
                 does not relay WebSockets, and other proxies must forward the Upgrade header",
            )),
        }
    }

    /// Returns the response that completes the handshake, after which `events` are sent.
    pub fn accept(self, events: EventStream) -> Reply {
        let upgrade = Upgrade::new(self.socket, |io, closing| {
            serve(io, events, closing).boxed()
        });
        Reply::websocket(self.accept_key, upgrade)
    }
}

/// Sends events until the stream ends, the client disconnects or `closing` is cancelled.
async fn serve<IO: AsyncRead + AsyncWrite + Unpin>(
    io: IO,
    events: EventStream,
    closing: CancellationToken,
) {
    // Small buffers, because a node holds thousands of idle sockets.
    let config = WebSocketConfig::default()
        .read_buffer_size(2 * CONTROL_FRAME_BYTES_MAX)
        .write_buffer_size(0)
        .max_frame_size(Some(CONTROL_FRAME_BYTES_MAX))
        .max_message_size(Some(CONTROL_FRAME_BYTES_MAX));
    let mut socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;

    let relayed = closing
        .run_until_cancelled(relay(&mut socket, events))
        .await;
    let frame = relayed.unwrap_or_else(|| {
        close_frame(
            CloseCode::Away,
            "the node is closing this connection; subscribe again",
        )
    });

    let close = async {
        // This fails if the client closed first. Reading then sends the reply to its close frame.
        let _ = socket.send(Message::Close(Some(frame))).await;
        while let Some(Ok(_)) = socket.next().await {}
    };
    let _ = timeout(Duration::from_millis(WEBSOCKET_CLOSE_MS_MAX), close).await;
}

/// Sends events and pings, and returns the frame with which to close the socket.
async fn relay<IO: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<IO>,
    mut events: EventStream,
) -> CloseFrame {
    let ping_interval = Duration::from_millis(WEBSOCKET_PING_MS);
    let mut ping_timer = pin!(sleep(ping_interval));
    let mut awaits_pong = false;

    loop {
        let messages: Vec<Message> = tokio::select! {
            batch = events.next() => match batch {
                Some(Ok(batch)) => batch.events.into_iter().map(Message::text).collect(),
                Some(Err(status)) => return error_frame(&status),
                None => return error_frame(&Error::stopping().into()),
            },
            received = socket.next() => match received {
                // The flush below sends the pong before more is read, so pongs cannot pile up.
                Some(Ok(Message::Ping(_))) => Vec::new(),
                Some(Ok(Message::Pong(_))) => {
                    awaits_pong = false;
                    continue;
                }
                Some(Ok(Message::Close(_))) | None => return close_frame(CloseCode::Normal, ""),
                Some(_) => return close_frame(CloseCode::Policy, "only control frames are accepted"),
            },
            () = &mut ping_timer => {
                if std::mem::replace(&mut awaits_pong, true) {
                    return close_frame(CloseCode::Again, "the client did not reply to a ping");
                }
                ping_timer.as_mut().reset(Instant::now() + ping_interval);
                vec![Message::Ping(Bytes::new())]
            }
        };

        let write = async {
            for message in messages {
                socket.feed(message).await?;
            }
            socket.flush().await
        };
        let written = timeout(Duration::from_millis(STREAM_SEND_MS_MAX), write).await;
        if !matches!(written, Ok(Ok(()))) {
            return close_frame(CloseCode::Again, "SLOW_CONSUMER: the client is not reading");
        }
    }
}

/// Converts the error that ended a subscription. The frame starts with the error's reason.
fn error_frame(status: &Status) -> CloseFrame {
    let reason = status
        .get_details_error_info()
        .map(|info| info.reason)
        .unwrap_or_default();
    let code = match status.code() {
        Code::Unauthenticated
        | Code::PermissionDenied
        | Code::InvalidArgument
        | Code::FailedPrecondition => CloseCode::Policy,
        Code::Unavailable if reason == "STOPPING" => CloseCode::Away,
        Code::Unavailable | Code::ResourceExhausted | Code::OutOfRange => CloseCode::Again,
        _ => CloseCode::Error,
    };
    close_frame(code, &format!("{reason}: {}", status.message()))
}

fn close_frame(code: CloseCode, reason: &str) -> CloseFrame {
    let reason = reason.get(..reason.floor_char_boundary(CONTROL_FRAME_BYTES_MAX - 2));
    CloseFrame {
        code,
        reason: reason.unwrap_or_default().into(),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use tokio::io::duplex;

    use super::*;

    #[test]
    fn a_long_reason_fits_in_a_close_frame() {
        let frame = error_frame(&Error::internal("é".repeat(200)).into());
        assert_eq!(frame.code, CloseCode::Error);
        assert!(frame.reason.starts_with("INTERNAL: é") && frame.reason.len() == 122);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_replies_to_pings_stays_connected() {
        let ping_interval = Duration::from_millis(WEBSOCKET_PING_MS);
        let (near, far) = duplex(1024);
        let server = tokio::spawn(serve(
            near,
            stream::pending().boxed(),
            CancellationToken::new(),
        ));
        let mut client = WebSocketStream::from_raw_socket(far, Role::Client, None).await;
        for _ in 0..5 {
            assert!(client.next().await.unwrap().unwrap().is_ping());
            client.flush().await.unwrap();
        }
        timeout(3 * ping_interval, server).await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_is_disconnected() {
        let (near, _far) = duplex(1024);
        let batch = || {
            Ok(crate::streams::EventBatch {
                events: vec!["x".repeat(100)],
            })
        };
        let started = Instant::now();
        serve(
            near,
            stream::repeat_with(batch).boxed(),
            CancellationToken::new(),
        )
        .await;
        assert!(started.elapsed() < Duration::from_millis(WEBSOCKET_PING_MS));
    }
}
