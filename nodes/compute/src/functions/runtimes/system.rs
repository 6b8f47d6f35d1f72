//! The system's own Python and Node.js. An environment that uses one sees the system's programs and libraries, read-only,
//! instead of the base image's.

use breakwater_lambda_contract::{Language, Runtime};
use breakwater_requirements::{Problem, programs};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const NODE: &str = "/usr/bin/node";
const NPM: &str = "/usr/bin/npm";
/// Not all of `/usr`: users store their own files in `local` and `src`.
const DIRECTORIES: [&str; 5] = ["/usr/bin", "/usr/lib", "/usr/lib64", "/usr/libexec", "/usr/share"];
const FIND_PIP: &str = "from importlib.util import find_spec; assert find_spec('pip') or find_spec('ensurepip')";

/// The major version of the system's Node.js, which is run again only after it has changed.
fn node_major() -> Option<String> {
    static CHECKED: Mutex<Option<(SystemTime, String)>> = Mutex::new(None);
    let modified = std::fs::metadata(NODE).and_then(|file| file.modified()).ok()?;
    let mut checked = CHECKED.lock();
    if checked.as_ref().is_none_or(|(at, _)| *at != modified) {
        let output = programs::probe(Path::new(NODE), &["--version"]).ok()?;
        *checked = Some((modified, output.strip_prefix('v')?.split('.').next()?.to_owned()));
    }
    checked.as_ref().map(|(_, major)| major.clone())
}

/// Returns the system's interpreter, if it has the version that the runtime names.
pub fn interpreter(runtime: Runtime) -> Option<PathBuf> {
    let path = match runtime.language {
        Language::Python => Path::new("/usr/bin").join(runtime.name),
        Language::Nodejs if runtime.name == format!("nodejs{}.x", node_major()?) => NODE.into(),
        Language::Nodejs | Language::Provided => return None,
    };
    // It may be a link to another place, and the base image for Arm has no `lib64` to mount on.
    let is_visible = path.canonicalize().is_ok_and(|file| DIRECTORIES.iter().any(|folder| file.starts_with(folder)));
    let has_libraries = cfg!(target_arch = "x86_64") || !Path::new("/usr/lib64/libc.so.6").exists();
    (is_visible && has_libraries).then_some(path)
}

/// Returns the first arguments of the runtime's script. It fails if the system lacks the installer of AWS's packages.
pub fn script_arguments(runtime: Runtime, interpreter: &Path) -> Result<Vec<PathBuf>, Problem> {
    if runtime.language == Language::Nodejs {
        let npm =
            Path::new(NPM).canonicalize().map_err(|_| Problem::missing("the system's Node.js has no npm", "npm"))?;
        return Ok(vec![interpreter.to_owned(), npm]);
    }
    programs::check(interpreter, &["--version"], runtime.name)?;
    match programs::probe(interpreter, &["-I", "-c", FIND_PIP]) {
        Ok(_) => Ok(vec![interpreter.to_owned()]),
        Err(_) => Err(Problem::missing("the system's Python has no pip", &format!("{}-venv", runtime.name))),
    }
}

/// The system's directories, each with its path in an environment whose root is `root`.
pub fn mounts(root: &Path) -> impl Iterator<Item = (PathBuf, String)> {
    let exists = move |path: &&str| Path::new(path).is_dir() && root.join(&path[1..]).is_dir();
    DIRECTORIES.into_iter().filter(exists).map(|path| (path.into(), path.to_owned()))
}
