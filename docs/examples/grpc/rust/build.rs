//! Generates the code of both services. With protox, that needs no `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "orders.proto",
        "../../../../proto/triumvir/participant/v1/participant.proto",
    ];
    let descriptors = protox::compile(files, ["../../../../proto", "."])?;
    Ok(tonic_prost_build::configure().compile_fds(descriptors)?)
}
