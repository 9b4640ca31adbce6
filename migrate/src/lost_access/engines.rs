//! The stricter routes of secrets engines, whose paths depend on the mount.

use tenure_core::policy::{
    Capability::{Create, List, Update},
    PolicyError, StricterRoute,
};

use super::{Loss, plan::Planner};

pub(super) fn versioned_kv(
    planner: &Planner<'_>,
    mount: &str,
) -> Result<Option<Loss>, PolicyError> {
    let [top, top_names, nested, nested_names] = [
        "detailed-metadata/",
        "metadata/",
        "detailed-metadata/*",
        "metadata/*",
    ]
    .map(|route| format!("{mount}{route}"));
    let routes = [
        StricterRoute::new(&top, &[List]).at(&top_names),
        StricterRoute::new(&nested, &[List]).at(&nested_names),
    ];

    planner.loss("Listing secrets with their metadata", &routes)
}

pub(super) fn aws_roles(planner: &Planner<'_>, mount: &str) -> Result<Option<Loss>, PolicyError> {
    let path = format!("{mount}roles/*");
    let route = StricterRoute {
        authorized_capability: Some(Create),
        ..StricterRoute::new(&path, &[Update])
    };

    planner.loss("Creating an AWS role", &[route])
}

pub(super) fn aws_config(planner: &Planner<'_>, mount: &str) -> Result<Option<Loss>, PolicyError> {
    let path = format!("{mount}config/root");
    let route = StricterRoute {
        authorized_capability: Some(Update),
        ..StricterRoute::new(&path, &[Create])
    };

    let loss = planner.loss("Setting the first AWS credentials", &[route])?;
    Ok(loss.map(|loss| Loss {
        remedy: format!("This also allows replacing them. {}", loss.remedy),
        ..loss
    }))
}
