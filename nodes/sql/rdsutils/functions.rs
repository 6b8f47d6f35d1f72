//! Keeps users' functions from running in a superuser's statement, such as one of an extension's script. Running them
//! as their owner wouldn't be enough, because they could change `search_path` for the rest of the script.

use crate::postgres::{Datum, ERROR, FUNCTIONS, FunctionCall, FunctionInfo, Oid, refuse};
use crate::roles::{is_privileged, owner_of, superuser_arg};
use core::ffi::c_int;

const FHET_START: c_int = 0;
const EVENT_TRIGGER_TYPE: Oid = 3_838;

unsafe extern "C" {
    static mut needs_fmgr_hook: Option<unsafe extern "C" fn(Oid) -> bool>;
    static mut fmgr_hook: Option<unsafe extern "C" fn(c_int, *mut FunctionInfo, *mut Datum)>;

    fn get_func_rettype(function: Oid) -> Oid;
}

/// None of the libraries that users can preload has these hooks.
pub unsafe fn install() {
    needs_fmgr_hook = Some(is_unsafe_to_run);
    fmgr_hook = Some(on_call);
}

/// PostgreSQL doesn't inline such a function, and passes its calls to [`on_call`].
unsafe extern "C" fn is_unsafe_to_run(function: Oid) -> bool {
    is_privileged() && owner_of(&FUNCTIONS, function).is_some_and(|owner| !superuser_arg(owner))
}

unsafe extern "C" fn on_call(event: c_int, function: *mut FunctionInfo, _: *mut Datum) {
    if event != FHET_START || !is_unsafe_to_run((*function).oid) {
        return;
    }
    if get_func_rettype((*function).oid) != EVENT_TRIGGER_TYPE {
        refuse(ERROR, c"a user's function cannot be called with the rights of a superuser");
    }
    // PostgreSQL looks up an event trigger's function for each call, so this skips only the current one.
    (*function).address = skip;
}

unsafe extern "C" fn skip(_: *mut FunctionCall) -> Datum {
    0
}
