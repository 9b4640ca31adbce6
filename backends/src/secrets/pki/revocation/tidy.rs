//! The endpoints that start, schedule, report and cancel a tidy, which deletes expired
//! certificates, revocations and issuers.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::{
    tidy_run::TidyRun,
    tidy_settings::{
        AUTO_FIELDS, ENABLED, MAINTAIN_COUNTS, PUBLISH_COUNTS, RUN_FIELDS, TidySettings,
        UNSUPPORTED,
    },
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    follow_up::FollowUp,
    json::time,
    request::Request,
};

const NO_OPERATION: &str =
    "set at least one of tidy_cert_store, tidy_revoked_certs and tidy_expired_issuers";

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: RUN_FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "tidy",
            start,
            "Start deleting expired certificates in the background.",
        )
    },
    Endpoint::new(
        Verb::Read,
        "tidy-status",
        |request| Ok(status(TidyRun::load(request)?.as_ref())),
        "Read the progress of the running or most recent tidy.",
    ),
    Endpoint::new(Verb::Write, "tidy-cancel", cancel, "Stop the running tidy."),
    Endpoint::new(
        Verb::Read,
        "config/auto-tidy",
        |request| Ok(describe_automatic(&TidySettings::load_automatic(request)?)),
        "Read the settings of automatic tidy.",
    ),
    Endpoint {
        fields: AUTO_FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "config/auto-tidy",
            write_automatic,
            "Change the settings of automatic tidy. Omitted fields keep their values.",
        )
    },
];

fn warning(text: impl Into<String>) -> Reply {
    Reply {
        warnings: vec![text.into()],
        ..Reply::default()
    }
}

fn start(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut settings = TidySettings::default();
    settings.update(request, RUN_FIELDS)?;
    if TidyRun::load(request)?.is_some_and(|run| run.is_running()) {
        return Ok(warning(
            "no tidy was started, because one is already in progress",
        ));
    }
    let reply = if settings.has_operation() {
        warning("tidy has started; read tidy-status for its progress")
    } else {
        warning(format!("there is nothing to tidy: {NO_OPERATION}"))
    };
    TidyRun::new(request, settings).save(request)?;
    request.follow_up(FollowUp::StartPeriodic(request.mount.id));
    Ok(Reply {
        partial_status: Some(202),
        ..reply
    })
}

fn cancel(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let Some(mut run) = TidyRun::load(request)?.filter(TidyRun::is_running) else {
        return Ok(warning("nothing was cancelled, because no tidy is running"));
    };
    // A step that is being planned conflicts with this write, so nothing is deleted after it.
    (run.is_cancelled, run.finished_at_ms) = (true, Some(request.context.now.get()));
    run.save(request)?;
    Ok(status(Some(&run)))
}

fn status(run: Option<&TidyRun>) -> Reply {
    let never_run = TidyRun::default();
    let shown = run.unwrap_or(&never_run);
    let format = |ms| time(UnixMillis::new(ms));

    let mut data = shown.settings.describe(RUN_FIELDS);
    data.extend(
        [
            ("time_started", json!(format(shown.started_at_ms))),
            ("time_finished", json!(shown.finished_at_ms.map(format))),
            ("message", json!(shown.message())),
            (
                "cert_store_deleted_count",
                json!(shown.deleted_certificates),
            ),
            (
                "revoked_cert_deleted_count",
                json!(shown.deleted_revocations),
            ),
            ("missing_issuer_cert_count", json!(shown.missing_issuers)),
            ("acme_account_deleted_count", json!(shown.deleted_accounts)),
            // A step that fails is retried, so a tidy never ends with an error.
            ("error", Value::Null),
            ("current_cert_store_count", Value::Null),
            ("current_revoked_cert_count", Value::Null),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );

    let state = match run {
        None => {
            data.values_mut().for_each(|value| *value = Value::Null);
            "Inactive"
        }
        Some(run) if run.is_running() => "Running",
        Some(run) if run.is_cancelled => "Cancelled",
        Some(_) => "Finished",
    };
    data.insert("state".to_owned(), state.into());

    Reply::json(Value::from(data).to_string())
}

fn describe_automatic(settings: &TidySettings) -> Reply {
    Reply::json(Value::from(settings.describe(AUTO_FIELDS)).to_string())
}

fn write_automatic(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut settings = TidySettings::load_automatic(request)?;
    settings.update(request, AUTO_FIELDS)?;
    if settings.is_on(&ENABLED) && !settings.has_operation() {
        return Err(RequestError::argument(ENABLED.name, NO_OPERATION));
    }
    settings.save_automatic(request)?;

    let without_effect = [MAINTAIN_COUNTS, PUBLISH_COUNTS].into_iter();
    let warnings = without_effect
        .filter(|field| settings.is_on(field))
        .map(|field| {
            format!(
                "{} has no effect, because certificates are not counted",
                field.name
            )
        });
    Ok(Reply {
        warnings: warnings.collect(),
        ..describe_automatic(&settings)
    })
}
