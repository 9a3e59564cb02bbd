//! Generates the message and service types from the `.proto` files, without a system protoc.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    let files = [
        "proto/crdb/kv/v1/kv.proto",
        "proto/crdb/peer/v1/peer.proto",
        "proto/crdb/admin/v1/admin.proto",
    ];
    // Not the directory, whose modification time is new in every clone.
    for file in files {
        println!("cargo:rerun-if-changed={file}");
    }
    let descriptors = protox::compile(files, ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .build_client(true)
        .build_server(true)
        .compile_fds(descriptors)?;
    Ok(())
}
