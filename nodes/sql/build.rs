//! Compiles the libraries that servers load. The node embeds them, so that an installation consists only of programs.

use std::env;
use std::path::PathBuf;
use std::process::Command;

fn main() {
    for version in ["15", "16", "17", "18"] {
        compile("rdsutils", &format!("rdsutils-{version}"), &[&format!("--cfg=postgresql=\"{version}\"")]);
    }
    compile("pgcommit", "pgcommit", &[]);
    compile("mysqlutils", "mysqlutils", &[]);
    // These two use the standard library, which takes long to optimize again.
    compile("mysqlauth", "mysqlauth", &["-Clto=off"]);
    run_rustc("confine", "main.rs", "confine", &[]);
}

fn compile(name: &str, output: &str, options: &[&str]) {
    run_rustc(name, "lib.rs", &format!("{output}.so"), &[&["--crate-type=cdylib", "-Clto"], options].concat());
}

fn run_rustc(name: &str, root: &str, output: &str, options: &[&str]) {
    println!("cargo::rerun-if-changed={name}");
    let variable = |name: &str| env::var(name).unwrap_or_else(|e| panic!("{name}: {e}"));
    let output = PathBuf::from(variable("OUT_DIR")).join(output);
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.args(["--edition=2024", "--crate-name", name, "--target", &variable("TARGET")]);
    rustc.args(["-Copt-level=2", "-Cpanic=abort", "-Cstrip=symbols"]).args(options);
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    let status = rustc.arg(format!("{name}/{root}")).arg("-o").arg(output).status().expect("failed to start rustc");
    assert!(status.success(), "failed to compile {name}");
}
