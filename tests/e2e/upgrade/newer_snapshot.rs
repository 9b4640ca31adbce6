//! The CLI saves the snapshots of a cluster that runs a later release. A mock plays that cluster.

use std::{fs, path::Path, process::Output};

use futures_util::stream::{self, BoxStream};
use prost::Message;
use tenure_core::cluster_version::ClusterVersion;
use tenure_proto::internal::BackupEnd;
use tenure_proto::v1::{
    self,
    backup_service_server::{BackupService, BackupServiceServer},
};
use tenure_tests::server_cluster::tenure_binary;
use tonic::transport::{Server, server::TcpIncoming};
use tonic::{Request, Response, Status, Streaming};

use super::fixture::Fixture;
use crate::{TestResult, run};

/// Serves one snapshot file.
struct MockCluster(Vec<u8>);

#[tonic::async_trait]
impl BackupService for MockCluster {
    type SaveSnapshotStream = BoxStream<'static, Result<v1::SaveSnapshotResponse, Status>>;

    async fn save_snapshot(
        &self,
        _: Request<v1::SaveSnapshotRequest>,
    ) -> Result<Response<Self::SaveSnapshotStream>, Status> {
        let data = self.0.clone().into();
        let chunk = v1::SaveSnapshotResponse { data };
        Ok(Response::new(Box::pin(stream::iter([Ok(chunk)]))))
    }

    async fn restore_snapshot(
        &self,
        _: Request<Streaming<v1::RestoreSnapshotRequest>>,
    ) -> Result<Response<v1::RestoreSnapshotResponse>, Status> {
        Err(Status::unimplemented("restore"))
    }

    async fn resume_expiration(
        &self,
        _: Request<v1::ResumeExpirationRequest>,
    ) -> Result<Response<v1::ResumeExpirationResponse>, Status> {
        Err(Status::unimplemented("resume"))
    }
}

/// Returns a valid snapshot of the next cluster version. `backup.proto` describes the layout.
fn newer_snapshot(dir: &Path) -> TestResult<Vec<u8>> {
    const END_FRAME: u8 = 3;
    let mut file = Fixture::load("b3874eb5-static").snapshot();
    file[8..12].copy_from_slice(&(ClusterVersion::CURRENT.get() + 1).to_be_bytes());
    let mut at = 12;
    while file[at] != END_FRAME {
        at += 9 + u32::from_be_bytes(file[at + 1..at + 5].try_into()?) as usize;
    }
    let mut end = BackupEnd::decode(&file[at + 9..])?;
    fs::write(dir.join("frames"), &file[..at])?;
    let mut sha256sum = tenure_tests::command("sha256sum");
    let printed = sha256sum.arg("frames").current_dir(dir).output();
    let digest = hex::decode(&printed?.stdout[..64])?;
    end.sha256 = digest.into();
    let (payload, mut crc) = (end.encode_to_vec(), flate2::Crc::new());
    crc.update(&file[at..at + 5]);
    crc.update(&payload);
    Ok([&file[..at + 5], &crc.sum().to_be_bytes(), &payload].concat())
}

/// Runs `tenure operator raft snapshot ACTION saved.snap` against a cluster that serves `file`.
async fn run_cli(dir: &Path, action: &str, file: &[u8]) -> TestResult<Output> {
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into())?;
    let address = incoming.local_addr()?;
    let service = BackupServiceServer::new(MockCluster(file.to_vec()));
    let router = Server::builder().add_service(service);
    let server = tokio::spawn(router.serve_with_incoming(incoming));
    let mut command = tenure_tests::command(tenure_binary()?);
    command
        .args(["operator", "raft", "snapshot", action, "saved.snap"])
        .current_dir(dir)
        .env("TENURE_ADDR", format!("http://{address}"))
        .env("TENURE_TOKEN", "unused");
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    server.abort();
    Ok(output??)
}

#[test]
fn the_cli_saves_a_newer_snapshot_unchanged_if_its_checksums_match() {
    run(async |scenario| {
        let dir = scenario.dir();
        let (file, saved) = (newer_snapshot(dir)?, dir.join("saved.snap"));
        let mut corrupt = file.clone();
        corrupt[file.len() / 2] ^= 1;
        for (bad, problem) in [(&corrupt[..], "checksum"), (&file[..100], "truncated")] {
            let output = run_cli(dir, "save", bad).await?;
            let is_reported = String::from_utf8_lossy(&output.stderr).contains(problem);
            let is_rejected = !output.status.success() && is_reported && !saved.exists();
            ensure!(is_rejected, "{output:?}");
        }
        for action in ["save", "inspect"] {
            let output = run_cli(dir, action, &file).await?;
            let warns = String::from_utf8_lossy(&output.stderr).contains("Only its checksums");
            ensure!(output.status.success() && warns, "{output:?}");
        }
        ensure!(fs::read(saved)? == file, "the CLI changed the snapshot");
        Ok(())
    });
}
