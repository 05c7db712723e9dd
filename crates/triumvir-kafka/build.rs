//! Refuses a compiled OpenSSL that has no locks. librdkafka calls it from several threads, which would corrupt memory.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var_os("DEP_OPENSSL_VENDORED").is_none() {
        return Ok(());
    }
    let header = Path::new(&env::var("DEP_OPENSSL_INCLUDE")?).join("openssl/configuration.h");
    if fs::read_to_string(header)?.contains("define OPENSSL_THREADS") {
        return Ok(());
    }
    Err("OpenSSL was compiled without threads: set OPENSSL_SRC_PERL to crates/triumvir-kafka/perl.sh, and clean the build".into())
}
