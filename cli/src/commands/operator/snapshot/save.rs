//! Downloads a snapshot to a file or a stream. The command succeeds only if the whole snapshot was
//! verified and written. It never restarts a download, and never mixes text into the stream.

use std::io;

use tenure_backup::{Decoder, Summary};
use tenure_client::Client;
use tokio::io::AsyncWriteExt;

use super::{SaveArgs, decode_chunk, display_name, invalid_snapshot, warn_if_newer};
use crate::{
    console::Console,
    env::Env,
    failure::Failure,
    files::OutputFile,
    progress::{Progress, Unit},
};

pub(super) async fn save(args: SaveArgs, env: &Env) -> Result<(), Failure> {
    let name = display_name(&args.file, "standard output");
    let failed = |error| write_error(&name, &error);

    // Open the destination first, so that an unwritable one fails before the download starts.
    let output = OutputFile::open(&args.file).await.map_err(failed)?;
    let metadata = output.file().metadata().map_err(failed)?;
    let is_stream = output.is_stream();

    let mut console = Console::avoiding(&metadata);
    let client = args.connection.client(env, &mut console)?;

    let summary = download(&client, &output, &name).await?;
    output.finish().map_err(failed)?;

    warn_if_newer(&summary, &mut console);

    let success = format!(
        "Success! Saved {} records in {} bytes, revision {}, to {name}",
        summary.records, summary.bytes, summary.revision
    );

    // Any stream may lead to standard output, as in `save >(gzip) > backup.gz`.
    if is_stream {
        console.error(&success);
        Ok(())
    } else {
        console.line(&success)
    }
}

async fn download(client: &Client, output: &OutputFile, name: &str) -> Result<Summary, Failure> {
    let failed = |error| write_error(name, &error);
    let invalid = |error| invalid_snapshot(name, &error);
    let request_failed = |error| Failure::call("saving the snapshot", &error);

    // Write on another thread, so that a slow reader blocks neither Ctrl-C nor the connection.
    let mut file = tokio::fs::File::from_std(output.file().try_clone().map_err(failed)?);
    let mut decoder = Decoder::accepting_newer();

    let progress = Progress::start("Saving snapshot", Unit::Bytes);
    let mut snapshot = client.save_snapshot().await.map_err(request_failed)?;

    while let Some(chunk) = snapshot.next_chunk().await.map_err(request_failed)? {
        let chunk = chunk.as_ref();
        decode_chunk(&mut decoder, chunk).map_err(invalid)?;

        file.write_all(chunk).await.map_err(failed)?;
        progress.counter().add(chunk.len());
    }

    file.flush().await.map_err(failed)?;
    decoder.finish().map_err(invalid)
}

fn write_error(name: &str, error: &io::Error) -> Failure {
    Failure::local(format!("Error writing {name}: {error}"))
}
