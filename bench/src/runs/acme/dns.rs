//! A DNS server on loopback for the TXT records of dns-01 challenges.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    rc::Rc,
};

use tenure_tests::server_cluster::Outcome;
use tokio::{net::UdpSocket, task::spawn_local};

use super::DOMAIN;

const HEADER_BYTES: usize = 12;
/// The flags of an authoritative response, with recursion desired and available.
const RESPONSE_FLAGS: [u8; 2] = [0x85, 0x80];
/// A pointer to the question's name, which follows the header.
const QUESTION_NAME: [u8; 2] = [0xc0, HEADER_BYTES as u8];
/// The type TXT and the class IN.
const TXT_IN: [u8; 4] = [0, 16, 0, 1];

/// The names under [`DOMAIN`], and their challenge records.
pub struct Zone {
    /// The address of the DNS server.
    pub address: SocketAddr,
    names_issued: Cell<u64>,
    proofs: RefCell<HashMap<String, String>>,
}

impl Zone {
    /// Starts the server of an empty zone. Must run in a `LocalSet`.
    pub async fn serve() -> Outcome<Rc<Self>> {
        let failed = |error: io::Error| format!("failed to start the DNS server: {error}");
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let socket = socket.map_err(failed)?;
        let zone = Rc::new(Self {
            address: socket.local_addr().map_err(failed)?,
            names_issued: Cell::default(),
            proofs: RefCell::default(),
        });

        let served = Rc::clone(&zone);
        spawn_local(async move {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query).await {
                if let Some(response) = served.respond(&query[..length]) {
                    // The resolver repeats a query whose response is lost.
                    socket.send_to(&response, client).await.ok();
                }
            }
        });
        Ok(zone)
    }

    /// Returns a name that no order has used.
    pub fn new_name(&self) -> String {
        self.names_issued.update(|count| count + 1);
        format!("host-{}.{DOMAIN}", self.names_issued.get())
    }

    /// Publishes the challenge record of a name.
    pub fn publish(&self, name: &str, proof: String) {
        self.proofs.borrow_mut().insert(name.to_owned(), proof);
    }

    /// Deletes the challenge record of a name.
    pub fn delete(&self, name: &str) {
        self.proofs.borrow_mut().remove(name);
    }

    /// Returns the response to a query, or `None` if the query is malformed.
    fn respond(&self, query: &[u8]) -> Option<Vec<u8>> {
        let (header, body) = query.split_at_checked(HEADER_BYTES)?;
        let (mut labels, mut rest) = (Vec::new(), body);
        while let [length @ 1..=u8::MAX, tail @ ..] = rest {
            let (label, tail) = tail.split_at_checked(usize::from(*length))?;
            labels.push(str::from_utf8(label).ok()?);
            rest = tail;
        }
        // The root label, the type and the class complete the question.
        let question = body.get(..body.len() - rest.len() + 1 + TXT_IN.len())?;

        let host = labels.join(".").to_ascii_lowercase();
        let proofs = self.proofs.borrow();
        let proof = host
            .strip_prefix("_acme-challenge.")
            .filter(|_| question.ends_with(&TXT_IN))
            .and_then(|name| proofs.get(name));

        let counts = [0, 1, 0, u8::from(proof.is_some()), 0, 0, 0, 0];
        let mut response = [&header[..2], &RESPONSE_FLAGS, &counts, question].concat();
        if let Some(proof) = proof {
            let length = u8::try_from(proof.len()).ok()?;
            response.extend(QUESTION_NAME);
            response.extend(TXT_IN);
            response.extend(0_u32.to_be_bytes()); // The TTL.
            response.extend((u16::from(length) + 1).to_be_bytes());
            response.push(length);
            response.extend(proof.as_bytes());
        }
        Some(response)
    }
}
