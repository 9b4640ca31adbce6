//! Connects the engine of `tenure apply` to a server that initializes itself.

use tenure_apply::{BoxFuture, Cluster, Config, Options, Request, Response, SecretSources};
use tenure_server::{
    config::ConfigurationFiles,
    self_init::{FileApplier, LocalApi},
};

/// Applies the files of a `self_init` stanza. It never prunes.
pub(super) struct Applier;

impl FileApplier for Applier {
    fn validate(&self, files: &ConfigurationFiles, is_cluster_empty: bool) -> Result<(), String> {
        let config = load(files)?;
        if is_cluster_empty {
            config
                .check_for_new_cluster(&sources(files))
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn apply<'a>(
        &'a self,
        files: &'a ConfigurationFiles,
        api: &'a LocalApi,
        mut progress: fn(&str),
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let owned = files.clone();
            let config = tokio::task::spawn_blocking(move || load(&owned)).await;
            let config = config.map_err(|error| error.to_string())??;
            let options = Options {
                sources: sources(files),
                ..Options::default()
            };
            let cluster = ThisNode(api);
            let plan = tenure_apply::plan(&config, &cluster, &options)
                .await
                .map_err(|error| error.to_string())?;
            for warning in plan.warnings() {
                progress(&format!("warning: {warning}"));
            }
            tenure_apply::apply(&plan, &cluster, &options, &mut progress)
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
    }
}

fn load(files: &ConfigurationFiles) -> Result<Config, String> {
    Config::load(std::slice::from_ref(&files.directory)).map_err(|error| error.to_string())
}

fn sources(files: &ConfigurationFiles) -> SecretSources {
    SecretSources {
        directories: files.allow_files.clone(),
        variables: files.allow_env.clone(),
        kv_paths: files.allow_kv.clone(),
    }
}

struct ThisNode<'a>(&'a LocalApi);

impl Cluster for ThisNode<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(async move {
            let method = request.method.http_name();
            let target = request.target();
            let response = self
                .0
                .send(method, &target, request.body.as_bytes())
                .await?;
            Ok(Response {
                status: response.status,
                may_be_applied: None,
                retry_after: None,
                body: response.body,
            })
        })
    }
}
