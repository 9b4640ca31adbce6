//! Compiles the SPIFFE Workload API, which is not part of Tenure's own API.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=src/spiffe/workload.proto");
    let files = protox::compile(["workload.proto"], ["src/spiffe"])?;
    // The messages hold private keys and tokens.
    let builder = tonic_prost_build::configure().skip_debug(["."]);
    Ok(builder.compile_fds(files)?)
}
