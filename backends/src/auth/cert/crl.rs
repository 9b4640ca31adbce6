//! Certificate revocation lists, uploaded or downloaded. As in Vault, a serial number on any CRL is
//! revoked for every issuer, and a CRL applies until it is replaced or deleted.
//!
//! The serial numbers are spread over buckets by their hash, so a login reads one small record per
//! CRL and certificate.
//!
//! **Invariant:** a refresh removes a serial number only if the download is a later version of the
//! same CA's CRL, so rotating a CA undoes no revocation. Over plain HTTP, a trusted CA must also
//! have signed it, so nobody on the network can undo one.

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message;
use serde_json::{Map, json};
use tenure_core::{go_time, request_error::RequestError, types::UnixMillis};
use tenure_url::HttpUrl;
use zeroize::Zeroizing;

use super::{
    certificate::{decimal, without_leading_zeros},
    crl_parser::{CrlFile, PARSE_CRL, ParsedCrl},
    role::{Role, name},
};
use crate::{
    Content,
    backend::Reply,
    external_call::{Download, OutboundCall},
    fields::{Field, FieldKind},
    limits::{
        CERT_CRL_BUCKET_BYTES, CERT_CRL_DOWNLOAD_MS_MAX, CERT_CRL_FILE_BYTES_MAX,
        CERT_CRL_REFRESH_MS, CERT_CRL_SERIAL_BYTES_MAX,
    },
    records::Record,
    request::Request,
    restore::MountRestore,
};

const CRL: Field =
    Field::new("crl", FieldKind::Text, "The PEM-encoded CRL.").holds(Content::KeyFile);
const URL: Field = Field::new(
    "url",
    FieldKind::Text,
    "HTTP or HTTPS URL from which to download the CRL, now and periodically. Set either crl or \
     url.",
)
.holds(Content::Url);

pub(super) const FIELDS: &[Field] = &[CRL, URL];

const SERIALS_KEPT: &str = "the download lacks serial numbers, which stay revoked; only a newer CRL \
     from the same CA can remove them, and over plain HTTP a role must list that CA; if the CA was \
     rotated, add a CRL with each issuer's own URL";

/// A stored CRL, without its serial numbers.
#[derive(prost::Message)]
struct Crl {
    #[prost(uint32, tag = "1")]
    bucket_count: u32,
    /// The hash of all serial numbers, so that a refresh can skip unchanged buckets.
    #[prost(bytes = "vec", tag = "2")]
    serials_hash: Vec<u8>,
    /// Empty for an uploaded CRL.
    #[prost(string, tag = "3")]
    url: String,
    #[prost(uint64, tag = "4")]
    this_update_s: u64,
    #[prost(uint64, optional, tag = "5")]
    next_update_s: Option<u64>,
    #[prost(uint64, tag = "6")]
    stored_at_ms: u64,
    /// Why the last refresh failed. Empty if it succeeded.
    #[prost(string, tag = "7")]
    refresh_problem: String,
    /// See [`ParsedCrl::identity`]. It lacks the signer if that was not known or not recorded.
    #[prost(bytes = "vec", tag = "8")]
    identity: Vec<u8>,
}

impl Record for Crl {
    const KIND: u8 = 2;
}

/// Some of a CRL's serial numbers. Its group is the CRL's name, and its name is its index.
#[derive(prost::Message)]
struct Bucket {
    /// The serial numbers one after another, each padded with leading zeros to `width` bytes.
    #[prost(bytes = "vec", tag = "1")]
    padded: Vec<u8>,
    #[prost(uint64, tag = "2")]
    width: u64,
}

impl Bucket {
    fn new(serials: &[Vec<u8>]) -> Self {
        let width = width(serials);
        let mut padded = Vec::new();
        for serial in serials {
            padded.resize(padded.len() + width - serial.len(), 0);
            padded.extend_from_slice(serial);
        }
        let width = width as u64;
        Self { padded, width }
    }

    fn serials(&self) -> impl Iterator<Item = &[u8]> {
        let width = usize::try_from(self.width).unwrap_or(usize::MAX).max(1);
        self.padded.chunks(width).map(without_leading_zeros)
    }
}

/// Returns the length of the longest serial number. Zero takes one byte.
fn width(serials: &[Vec<u8>]) -> usize {
    serials.iter().map(Vec::len).fold(1, usize::max)
}

impl Record for Bucket {
    const KIND: u8 = 3;
}

impl Crl {
    fn is_due_for_refresh(&self, now: UnixMillis) -> bool {
        let is_outdated = self.next_update_s.is_some_and(|at| at <= now.as_seconds());
        let is_old = now.get() >= self.stored_at_ms.saturating_add(CERT_CRL_REFRESH_MS);
        !self.url.is_empty() && (is_outdated || is_old)
    }

    /// Returns whether a download comes from the CA, and is not older than this CRL.
    fn is_authentic(&self, new: &ParsedCrl) -> bool {
        (new.is_verified || HttpUrl::parse(&self.url).is_ok_and(|url| url.is_tls()))
            && new.this_update >= self.this_update_s
    }

    /// Returns whether a download is known to be a later version of this CRL. Of two versions from
    /// the same second, either may be the later one.
    fn may_be_replaced_by(&self, new: &ParsedCrl) -> bool {
        self.is_authentic(new)
            && new.identity() == self.identity
            && new.this_update > self.this_update_s
    }
}

fn bucket_index(serial: &[u8], bucket_count: u32) -> u32 {
    let hash = digest(&SHA256, serial);
    let start = hash.as_ref().first_chunk().copied().unwrap_or_default();
    u32::from_be_bytes(start) % bucket_count.max(1)
}

fn bucket(request: &Request<'_>, name: &str, index: u32) -> Result<Bucket, RequestError> {
    Ok(request.get((name, &index.to_string()))?.unwrap_or_default())
}

/// The CRLs of a mount.
pub(super) struct Crls(Vec<(String, Crl)>);

impl Crls {
    pub fn load(request: &Request<'_>) -> Result<Self, RequestError> {
        request.all_records().map(Self)
    }

    /// Returns whether a serial number is on any CRL.
    pub fn contains(&self, request: &Request<'_>, serial: &[u8]) -> Result<bool, RequestError> {
        for (name, crl) in &self.0 {
            let bucket = bucket(request, name, bucket_index(serial, crl.bucket_count))?;
            if bucket.serials().any(|revoked| revoked == serial) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Crl>()
}

fn find(request: &Request<'_>, name: &str) -> Result<Crl, RequestError> {
    request
        .get(name)?
        .ok_or_else(|| RequestError::invalid("no such CRL"))
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let crl = find(request, &name)?;
    let mut serials = Map::new();
    for index in 0..crl.bucket_count {
        let bucket = bucket(request, &name, index)?;
        serials.extend(bucket.serials().map(|serial| (decimal(serial), json!({}))));
    }

    let valid_until = match crl.next_update_s {
        Some(at) => go_time::format(UnixMillis::new(at * 1000), "2006-01-02T15:04:05Z07:00"),
        None => "0001-01-01T00:00:00Z".to_owned(),
    };
    let source = (!crl.url.is_empty()).then(|| json!({"url": crl.url, "valid_until": valid_until}));

    let mut reply = Reply::json(json!({"serials": serials, "cdp": source}).to_string());
    if !crl.refresh_problem.is_empty() {
        let problem = &crl.refresh_problem;
        reply
            .warnings
            .push(format!("the last refresh of this CRL failed: {problem}"));
    }
    Ok(reply)
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    find(request, &name)?;
    request.delete::<Crl>(&name);
    request.delete_group::<Bucket>(&name);
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let file = request.text(&CRL)?.unwrap_or_default();
    let url = request.text(&URL)?.unwrap_or_default();
    let (field, parsed) = match (file.is_empty(), url.is_empty()) {
        (false, true) => (CRL, parse(request, file.as_bytes())?),
        (true, false) => {
            HttpUrl::parse(&url).map_err(|problem| RequestError::argument(URL.name, problem))?;
            (URL, download(request, &url)?)
        }
        _ => {
            return Err(RequestError::invalid(
                "exactly one of crl and url must be provided",
            ));
        }
    };
    let parsed = parsed
        .and_then(check_size)
        .map_err(|problem| RequestError::argument(field.name, problem))?;

    let name = name(request);
    let old = request.get::<Crl>(&name)?.unwrap_or_default();
    let refresh_problem = String::new();
    store(
        request,
        &name,
        Crl {
            url,
            refresh_problem,
            ..old
        },
        parsed,
    )?;
    Ok(Reply::default())
}

/// Keeps the CRLs that were written since a snapshot. A deleted one returns.
pub(super) fn correct_restore(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    mount.for_each_change::<Crl>(None, |mount, crl| {
        if crl.live.is_none() {
            return Ok(());
        }

        mount
            .for_each_change::<Bucket>(Some(&crl.name), |mount, bucket| mount.keep_live(&bucket))?;
        mount.keep_live(&crl)
    })
}

/// Downloads one CRL that is due again. A page is one CRL, because it can fill a transaction.
pub(super) fn refresh(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let after = request.page.after;
    let now = request.context.now;
    let mut all = Crls::load(request)?.0.into_iter();
    let due = all.find(|(name, crl)| name.as_str() > after && crl.is_due_for_refresh(now));
    let Some((name, mut crl)) = due else {
        return Ok(Reply::default());
    };

    let old_problem = std::mem::take(&mut crl.refresh_problem);
    let parsed = match download(request, &crl.url)? {
        // An outdated copy, from a cache or an attacker, must not undo revocations.
        Ok(parsed)
            if parsed.identity() == crl.identity && parsed.this_update < crl.this_update_s =>
        {
            Err("the downloaded CRL is older than the stored one".to_owned())
        }
        Ok(parsed) if crl.may_be_replaced_by(&parsed) => Ok(parsed),
        Ok(parsed) => Ok(merge(request, &name, &mut crl, parsed)?),
        Err(problem) => Err(problem),
    };

    match parsed.and_then(check_size) {
        Ok(parsed) => store(request, &name, crl, parsed)?,
        Err(problem) if problem == old_problem => {}
        Err(problem) => {
            crl.refresh_problem = problem;
            request.put(&name, &crl)?;
        }
    }

    Ok(Reply {
        next_page: name,
        ..Reply::default()
    })
}

/// Returns the stored CRL with the serial numbers of `new` added, and notes in `stored` if `new`
/// lacks some.
fn merge(
    request: &Request<'_>,
    name: &str,
    stored: &mut Crl,
    mut new: ParsedCrl,
) -> Result<ParsedCrl, RequestError> {
    let downloaded_count = new.serials.len();
    for index in 0..stored.bucket_count {
        let bucket = bucket(request, name, index)?;
        new.serials.extend(bucket.serials().map(<[u8]>::to_vec));
    }
    new.serials.sort_unstable();
    new.serials.dedup();

    if new.serials.len() > downloaded_count {
        stored.refresh_problem = SERIALS_KEPT.to_owned();
    } else if new.scope == stored.identity && stored.is_authentic(&new) {
        // The stored CRL's signer was unknown. This one has confirmed all its serial numbers.
        return Ok(new);
    }

    Ok(ParsedCrl {
        this_update: stored.this_update_s,
        scope: stored.identity.clone(),
        signer: Vec::new(),
        ..new
    })
}

/// Downloads and parses a CRL. The inner error says why it is unusable.
fn download(request: &Request<'_>, url: &str) -> Result<Result<ParsedCrl, String>, RequestError> {
    let limits = Download {
        description: "a CRL",
        bytes_max: CERT_CRL_FILE_BYTES_MAX,
        retries: 1,
        time_limit_ms: CERT_CRL_DOWNLOAD_MS_MAX,
    };
    match request.call_http(OutboundCall::download(url.to_owned(), None, limits))? {
        Ok(file) => parse(request, &file.body),
        Err(error) => Ok(Err(format!(
            "failed to download the CRL: {}",
            error.problem
        ))),
    }
}

/// Parses a CRL. The inner error says why it is unusable.
fn parse(request: &Request<'_>, content: &[u8]) -> Result<Result<ParsedCrl, String>, RequestError> {
    let trusted = request
        .all_records::<Role>()?
        .into_iter()
        .map(|(_, role)| role.certificate)
        .collect();
    let content = content.to_vec();
    let input = CrlFile { content, trusted }.encode_to_vec();
    let encoded = request.compute(PARSE_CRL, Zeroizing::new(input))?;
    Ok(match ParsedCrl::decode(encoded) {
        Ok(parsed) if !encoded.is_empty() => Ok(parsed),
        _ => Err("failed to parse CRL: it must be an X.509 CRL in PEM or DER form".to_owned()),
    })
}

fn check_size(parsed: ParsedCrl) -> Result<ParsedCrl, String> {
    let count_max = CERT_CRL_SERIAL_BYTES_MAX / width(&parsed.serials);
    if parsed.serials.len() <= count_max {
        Ok(parsed)
    } else {
        Err(format!(
            "the CRL has more than {count_max} serial numbers; use OCSP, or remove expired \
             certificates from the CRL"
        ))
    }
}

/// Replaces the contents of `old`, but keeps its `url` and `refresh_problem`.
fn store(
    request: &mut Request<'_>,
    name: &str,
    old: Crl,
    parsed: ParsedCrl,
) -> Result<(), RequestError> {
    let all = Bucket::new(&parsed.serials);
    let now = request.context.now;
    let bucket_count = all.padded.len().div_ceil(CERT_CRL_BUCKET_BYTES);
    let crl = Crl {
        bucket_count: u32::try_from(bucket_count).unwrap_or(u32::MAX),
        serials_hash: digest(&SHA256, &all.encode_to_vec()).as_ref().to_vec(),
        url: old.url,
        // A date in the future would make every later CRL look older.
        this_update_s: parsed.this_update.min(now.as_seconds()),
        next_update_s: parsed.next_update,
        stored_at_ms: now.get(),
        refresh_problem: old.refresh_problem,
        identity: parsed.identity(),
    };

    if (crl.bucket_count, &crl.serials_hash) != (old.bucket_count, &old.serials_hash) {
        let mut buckets = vec![Vec::new(); bucket_count];
        for serial in parsed.serials {
            let index = bucket_index(&serial, crl.bucket_count);
            buckets[index as usize].push(serial);
        }

        for (index, serials) in buckets.iter().enumerate() {
            request.put((name, &index.to_string()), &Bucket::new(serials))?;
        }
        for index in crl.bucket_count..old.bucket_count {
            request.delete::<Bucket>((name, &index.to_string()));
        }
    }

    request.put(name, &crl)
}
