//! Prompts for the one-time codes of a login, and validates them.

use tenure_client::{Client, MfaMethod, MfaRequirement, Secret, proto::Auth};

use crate::{console::Console, failure::Failure, output::escape_controls, secret_input::prompt};

/// Fewer than a method's default `max_validation_attempts`, so that one login cannot lock a user out.
const ATTEMPTS_MAX: u32 = 3;

/// A one-time code, with the ID of its method.
type MethodCode<'a> = (&'a str, Secret);

/// Completes a login with codes from the terminal, and returns its token.
pub(super) async fn validate(
    requirement: &MfaRequirement,
    client: &Client,
    console: &mut Console,
) -> Result<Auth, Failure> {
    let mut attempt = 1;
    loop {
        let codes = read_codes(requirement, console).await?;

        match client.validate_mfa(&requirement.request_id, &codes).await {
            Ok(login) => return Ok(login.auth),
            Err(error) if error.reason() == Some("MFA_DENIED") && attempt < ATTEMPTS_MAX => {
                console.error(&format!("Try again: {}", error.message()));
            }
            Err(error) => return Err(Failure::call("authenticating", &error)),
        }

        attempt += 1;
    }
}

/// Returns, for each constraint, the methods in which the user is enrolled.
pub(super) fn enrolled_methods(requirement: &MfaRequirement) -> Vec<Vec<&MfaMethod>> {
    let constraints = requirement.constraints.values();
    constraints
        .map(|methods| methods.iter().filter(|method| method.is_enrolled).collect())
        .collect()
}

/// Reads codes until every constraint has one.
async fn read_codes<'a>(
    requirement: &'a MfaRequirement,
    console: &mut Console,
) -> Result<Vec<MethodCode<'a>>, Failure> {
    // The code for a constraint without alternatives may also satisfy the others.
    let mut remaining = enrolled_methods(requirement);
    remaining.sort_by_key(Vec::len);

    let mut codes = Vec::new();
    while let Some(alternatives) = remaining.first() {
        let (id, code) = read_any_code(alternatives, console).await?;
        remaining.retain(|methods| methods.iter().all(|method| method.id != id));
        codes.push((id, code));
    }

    Ok(codes)
}

/// Prompts for each method in turn, until the user enters a code.
async fn read_any_code<'a>(
    alternatives: &[&'a MfaMethod],
    console: &mut Console,
) -> Result<MethodCode<'a>, Failure> {
    for (index, &method) in alternatives.iter().enumerate() {
        let mut label = format!("MFA code for {}", display_name(method));
        if let Some(next) = alternatives.get(index + 1) {
            label += &format!(", or Enter to use {}", display_name(next));
        }

        // Authenticator apps display a code in groups, such as "123 456".
        let code = Secret::new(prompt(&label, console).await?.expose().replace(' ', ""));
        if !code.is_empty() {
            return Ok((&method.id, code));
        }
    }

    Err(Failure::local("Error: no MFA code was entered"))
}

fn display_name(method: &MfaMethod) -> String {
    escape_controls(if method.name.is_empty() {
        &method.id
    } else {
        &method.name
    })
}
