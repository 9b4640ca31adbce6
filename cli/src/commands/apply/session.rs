//! Connects to the cluster, with the current token or with a login that lasts for one command.

use std::time::{Duration, Instant};

use clap::Args;
use tenure_apply::{Cluster, Method, Request};
use tenure_client::Secret;

use super::http::HttpCluster;
use crate::{
    commands::{common::Context, login},
    connection::ConnectionArgs,
    duration,
    env::Env,
    failure::Failure,
    token_file,
};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The flags that select the cluster and the token.
#[derive(Args, Debug)]
pub(super) struct SessionArgs {
    /// Log in with this type of auth method instead of using the current token. The new token is
    /// revoked at the end
    #[arg(long, value_name = "TYPE")]
    login_method: Option<String>,

    /// Mount path of the auth method. Default: the type
    #[arg(long, value_name = "PATH", requires = "login_method")]
    login_path: Option<String>,

    /// Parameter of the login, as for `tenure login`, such as role=deploy. Repeatable
    #[arg(long, value_name = "KEY=VALUE", requires = "login_method")]
    login: Vec<String>,

    /// Retry for this long until the cluster is unsealed and accepts the login
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,

    #[command(flatten)]
    connection: ConnectionArgs,
}

impl SessionArgs {
    /// Returns the path of the selected namespace. Empty for the root.
    pub fn namespace(&self, env: &Env) -> Result<String, Failure> {
        self.connection.namespace(env)
    }
}

pub(super) struct Session {
    pub cluster: HttpCluster,
    /// Whether the token must be revoked at the end.
    owns_token: bool,
}

impl Session {
    pub async fn open(args: &SessionArgs, context: &mut Context<'_>) -> Result<Self, Failure> {
        let started = Instant::now();
        let mut reported = String::new();
        let mut cluster = HttpCluster::new(&args.connection, context.env)?;
        let token = loop {
            let failure = match token(args, &cluster, context).await {
                Ok(token) => break token,
                Err(failure) if args.wait.is_some_and(|wait| started.elapsed() < wait) => failure,
                Err(failure) => return Err(failure),
            };

            let message = failure.message().and_then(|message| message.lines().next());
            if let Some(message) = message.filter(|message| *message != reported) {
                context.console.error(&format!("Waiting. {message}"));
                message.clone_into(&mut reported);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        };

        cluster.set_token(token.as_ref())?;
        let owns_token = args
            .login_method
            .as_ref()
            .is_some_and(|method| method != "token");
        Ok(Self {
            cluster,
            owns_token,
        })
    }

    /// Revokes the token of a login.
    pub async fn close(self, context: &mut Context<'_>) {
        let request = Request::new(Method::Post, "auth/token/revoke-self", String::new());
        if self.owns_token
            && !self
                .cluster
                .send(request)
                .await
                .is_ok_and(|response| response.status < 300)
        {
            let warning =
                "Warning: failed to revoke the login's token; it is valid until it expires";
            context.console.error(warning);
        }
    }
}

async fn token(
    args: &SessionArgs,
    cluster: &HttpCluster,
    context: &mut Context<'_>,
) -> Result<Option<Secret>, Failure> {
    cluster.find_unsealed_node().await?;
    let Some(method) = &args.login_method else {
        return token_file::find(
            context.env,
            args.connection.address.as_deref(),
            context.console,
        );
    };
    let mount = args.login_path.as_deref();
    let token = login::token(method, mount, &args.login, &args.connection, context).await;
    // The usual exit code of a rejected login would mean that a plan has changes.
    let token = token.map_err(|failure| Failure::local(failure.message().unwrap_or_default()))?;
    Ok(Some(token))
}
