//! Generates the message and service types from the `.proto` files, without a system protoc.

use std::error::Error;

/// The messages of the admin API that the console sends to the browser as JSON.
const SERIALIZED: &str = "
    SurveyInfo SilentNode WhatIfResponse RangeImpact TableImpact DistributionResponse
    ObjectDistribution ZoneSummary RangeDetailsResponse RangeDetail ReplicaDetail MovesResponse
    ReplicaMove DecommissionState RangeCounts PeerLink DatabaseImpact";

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
    let mut builder = tonic_prost_build::configure().bytes(".");
    for message in SERIALIZED.split_whitespace() {
        let path = format!(".crdb.admin.v1.{message}");
        builder = builder.message_attribute(path, "#[derive(serde::Serialize)]");
    }
    builder.build_client(true).build_server(true).compile_fds(descriptors)?;
    Ok(())
}
