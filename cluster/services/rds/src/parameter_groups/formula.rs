//! Evaluates RDS's parameter formulas, such as `LEAST({DBInstanceClassMemory/9531392},5000)`.
//!
//! All arithmetic is on integers: quotients and logarithms, which are to base 2, are truncated. A comparison is 1 or 0.

const BYTES_MAX: usize = 1_024;
const DEPTH_MAX: usize = 16;
const FUNCTIONS: [&str; 4] = ["GREATEST", "LEAST", "SUM", "LOG"];
const OVERFLOW: &str = "a number is too large";

type Comparison = fn(&i64, &i64) -> bool;
/// An operator precedes those that are its prefix.
const COMPARISONS: [(&str, Comparison); 8] = [
    ("==", i64::eq),
    ("!=", i64::ne),
    (">=", i64::ge),
    ("=>", i64::ge),
    ("<=", i64::le),
    ("=<", i64::le),
    (">", i64::gt),
    ("<", i64::lt),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Variables {
    /// DBInstanceClassMemory.
    pub memory_bytes: i64,
    /// DBInstanceVCPU.
    pub vcpus: i64,
    /// AllocatedStorage.
    pub storage_bytes: i64,
}

/// Whether a value is meant as a formula, valid or not.
pub fn is_formula(value: &str) -> bool {
    let value = value.trim_start();
    let is_function = |name: &str| FUNCTIONS.iter().any(|function| name.trim_end().eq_ignore_ascii_case(function));
    value.starts_with('{')
        || value.starts_with("${")
        || value.split_once('(').is_some_and(|(name, _)| is_function(name))
}

/// # Errors
/// Returns the reason why the formula is malformed, or has no value for these variables.
pub fn evaluate(formula: &str, variables: Variables) -> Result<i64, &'static str> {
    if formula.len() > BYTES_MAX {
        return Err("the formula is too long");
    }
    let mut parser = Parser { rest: formula, variables, depth: 0 };
    let value = parser.comparison()?;
    if parser.rest.trim().is_empty() { Ok(value) } else { Err("unexpected text follows the formula") }
}

struct Parser<'f> {
    rest: &'f str,
    variables: Variables,
    depth: usize,
}

type Evaluated = Result<i64, &'static str>;

impl<'f> Parser<'f> {
    fn take(&mut self, token: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn close(&mut self, bracket: &str) -> Result<(), &'static str> {
        if self.take(bracket) { Ok(()) } else { Err("a closing bracket is missing") }
    }

    fn word(&mut self) -> &'f str {
        let text = self.rest.trim_start();
        let (word, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(text.len()));
        self.rest = rest;
        word
    }

    fn comparison(&mut self) -> Evaluated {
        let left = self.sum()?;
        match COMPARISONS.iter().find(|(operator, _)| self.take(operator)) {
            Some((_, holds)) => Ok(i64::from(holds(&left, &self.sum()?))),
            None => Ok(left),
        }
    }

    fn sum(&mut self) -> Evaluated {
        let mut value = self.product()?;
        loop {
            value = match () {
                () if self.take("+") => value.checked_add(self.product()?).ok_or(OVERFLOW)?,
                () if self.take("-") => value.checked_sub(self.product()?).ok_or(OVERFLOW)?,
                () => return Ok(value),
            };
        }
    }

    fn product(&mut self) -> Evaluated {
        let mut value = self.operand()?;
        loop {
            value = match () {
                () if self.take("*") => value.checked_mul(self.operand()?).ok_or(OVERFLOW)?,
                () if self.take("/") => value.checked_div(self.operand()?).ok_or("a division has no result")?,
                () => return Ok(value),
            };
        }
    }

    fn operand(&mut self) -> Evaluated {
        if self.depth == DEPTH_MAX {
            return Err("the formula is nested too deeply");
        }
        self.depth += 1;
        let value = if self.take("-") {
            self.operand()?.checked_neg().ok_or(OVERFLOW)
        } else if self.take("{") || self.take("${") {
            self.enclosed("}")
        } else if self.take("(") {
            self.enclosed(")")
        } else {
            self.named()
        };
        self.depth -= 1;
        value
    }

    fn enclosed(&mut self, bracket: &str) -> Evaluated {
        let value = self.comparison()?;
        self.close(bracket).map(|()| value)
    }

    /// A number, a variable or a function call. Only the names of variables are case-sensitive.
    fn named(&mut self) -> Evaluated {
        match self.word() {
            "AllocatedStorage" => Ok(self.variables.storage_bytes),
            "DBInstanceClassMemory" => Ok(self.variables.memory_bytes),
            "DBInstanceVCPU" => Ok(self.variables.vcpus),
            name if self.take("(") => self.call(&name.to_ascii_uppercase()),
            number => number.parse().map_err(|_| "a number, a variable or a function is expected"),
        }
    }

    fn call(&mut self, function: &str) -> Evaluated {
        let combine: fn(i64, i64) -> Option<i64> = match function {
            "GREATEST" => |a, b| Some(a.max(b)),
            "LEAST" => |a, b| Some(a.min(b)),
            "SUM" => i64::checked_add,
            // RDS's own formulas take the logarithm of quotients that are zero for small classes.
            "LOG" => return Ok(self.enclosed(")")?.checked_ilog2().map_or(0, i64::from)),
            _ => return Err("the function is unknown"),
        };
        let mut value = self.comparison()?;
        while self.take(",") {
            value = combine(value, self.comparison()?).ok_or(OVERFLOW)?;
        }
        self.close(")").map(|()| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VARIABLES: Variables = Variables { memory_bytes: 8 << 30, vcpus: 2, storage_bytes: 20 << 30 };

    #[test]
    fn formulas_are_evaluated_with_integers() {
        for (formula, value) in [
            ("{DBInstanceClassMemory/40960}", 209_715),
            ("{DBInstanceClassMemory*3/4}", 6 << 30),
            ("LEAST({DBInstanceClassMemory/9531392}, 5000)", 901),
            ("greatest(${DBInstanceVCPU*2},8)", 8),
            ("SUM({AllocatedStorage/1073741824},-3,1)", 18),
            ("{log(DBInstanceClassMemory/805306368)*45}", 135),
            ("GREATEST({log(DBInstanceClassMemory/21474836480)*600},200)", 200),
            ("{1+2*3-(4-1)}", 4),
            ("{DBInstanceVCPU >= 2}", 1),
            ("{DBInstanceVCPU < 2}", 0),
        ] {
            assert!(is_formula(formula), "{formula}");
            assert_eq!(evaluate(formula, VARIABLES), Ok(value), "{formula}");
        }
        assert!(!["4MB", "", "log", "public, sum(x)"].into_iter().any(is_formula));
    }

    #[test]
    fn malformed_and_unbounded_formulas_are_rejected() {
        let (deep, long) = (format!("{}1{}", "{".repeat(20), "}".repeat(20)), format!("{{{}1}}", "1+".repeat(600)));
        let overflow = "{AllocatedStorage*AllocatedStorage}";
        for formula in
            ["{1/0}", "{1", "{}", "{1}}", "{dbinstancevcpu}", "SUM()", "{0.5}", "{é}", overflow, &deep, &long]
        {
            assert!(evaluate(formula, VARIABLES).is_err(), "{formula}");
        }
    }
}
