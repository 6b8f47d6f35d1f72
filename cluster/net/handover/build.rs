//! Compiles the preloaded library, which this crate embeds so that an installation consists only of programs.

use std::env;
use std::path::PathBuf;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=preload");
    let set = |name: &str| env::var(name).unwrap_or_else(|e| panic!("{name}: {e}"));
    let library = PathBuf::from(set("OUT_DIR")).join("handover.so");
    let mut rustc = Command::new(set("RUSTC"));
    rustc.args(["--edition=2024", "--crate-name=handover", "--crate-type=cdylib", "--target", &set("TARGET")]);
    rustc.args(["-Copt-level=2", "-Cpanic=abort", "-Cstrip=symbols"]);
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    let status = rustc.arg("preload/lib.rs").arg("-o").arg(library).status().expect("rustc can be started");
    assert!(status.success(), "the library that servers load can't be compiled");
}
