//! The syntax of metric math.

/// AWS's limit. Widgets aren't checked against the API's model, which has it too.
const CHARS_MAX: usize = 2_048;
/// The limit on nested parentheses and calls. It bounds the depth of the tree, and so of every recursion over it.
const DEPTH_MAX: usize = 50;

#[derive(Clone, Debug, PartialEq)]
pub enum Expression {
    Number(f64),
    Text(String),
    /// Another query's id.
    Id(String),
    Negative(Box<Expression>),
    /// Operators that are applied from left to right. It is a list, so that `a+1+1+1` doesn't make the tree deeper.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    /// A function's name is in capitals.
    Call(String, Vec<Expression>),
    List(Vec<Expression>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Power,
}

/// Each operator with its precedence. A sign comes before the shorter signs that it begins with.
const OPERATORS: &[(&str, Operator, u8)] = &[
    ("||", Operator::Or, 1),
    ("OR", Operator::Or, 1),
    ("&&", Operator::And, 2),
    ("AND", Operator::And, 2),
    ("==", Operator::Equal, 3),
    ("!=", Operator::Unequal, 3),
    ("<=", Operator::LessOrEqual, 3),
    (">=", Operator::GreaterOrEqual, 3),
    ("<", Operator::Less, 3),
    (">", Operator::Greater, 3),
    ("+", Operator::Add, 4),
    ("-", Operator::Subtract, 4),
    ("*", Operator::Multiply, 5),
    ("/", Operator::Divide, 5),
    ("^", Operator::Power, 6),
];

impl Expression {
    /// The ids that it refers to.
    pub fn ids(&self) -> Vec<&str> {
        match self {
            Expression::Number(_) | Expression::Text(_) => vec![],
            Expression::Id(id) => vec![id],
            Expression::Negative(inner) => inner.ids(),
            Expression::Chain(first, rest) => {
                first.ids().into_iter().chain(rest.iter().flat_map(|(_, operand)| operand.ids())).collect()
            }
            Expression::Call(_, all) | Expression::List(all) => all.iter().flat_map(Expression::ids).collect(),
        }
    }
}

/// Returns None if the text isn't a valid expression.
pub fn parse(text: &str) -> Option<Expression> {
    if text.chars().count() > CHARS_MAX {
        return None;
    }
    let mut parser = Parser { rest: text, depth: 0 };
    let expression = parser.binary(0)?;
    parser.space();
    parser.rest.is_empty().then_some(expression)
}

struct Parser<'t> {
    rest: &'t str,
    depth: usize,
}

impl<'t> Parser<'t> {
    fn space(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn take(&mut self, sign: &str) -> bool {
        self.space();
        match self.rest.strip_prefix(sign) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn word(&mut self) -> &'t str {
        let end = self.rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    fn operator(&mut self, precedence_min: u8) -> Option<(Operator, u8)> {
        self.space();
        let (sign, operator, precedence) = OPERATORS.iter().find(|(sign, _, _)| {
            let is_word = sign.starts_with(|c: char| c.is_ascii_alphabetic());
            let after = self.rest.strip_prefix(*sign);
            after.is_some_and(|after| !is_word || !after.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_'))
        })?;
        if *precedence < precedence_min {
            return None;
        }
        self.rest = self.rest.get(sign.len()..)?;
        Some((*operator, *precedence))
    }

    fn binary(&mut self, precedence_min: u8) -> Option<Expression> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return None;
        }
        let (first, mut rest) = (self.unary()?, Vec::new());
        while let Some((operator, precedence)) = self.operator(precedence_min) {
            rest.push((operator, self.binary(precedence + 1)?));
        }
        self.depth -= 1;
        Some(if rest.is_empty() { first } else { Expression::Chain(Box::new(first), rest) })
    }

    fn unary(&mut self) -> Option<Expression> {
        if self.take("-") {
            self.depth += 1;
            if self.depth > DEPTH_MAX {
                return None;
            }
            // `-a^2` is `-(a^2)`.
            let inner = self.binary(6)?;
            self.depth -= 1;
            return Some(Expression::Negative(Box::new(inner)));
        }
        self.atom()
    }

    fn atom(&mut self) -> Option<Expression> {
        self.space();
        let first = self.rest.chars().next()?;
        match first {
            '(' => {
                self.take("(");
                let inner = self.binary(0)?;
                self.take(")").then_some(inner)
            }
            '[' => {
                self.take("[");
                self.list("]").map(Expression::List)
            }
            '\'' | '"' => {
                let (text, rest) = self.rest.get(1..)?.split_once(first)?;
                self.rest = rest;
                Some(Expression::Text(text.to_owned()))
            }
            '0'..='9' | '.' => self.number(),
            'a'..='z' => Some(Expression::Id(self.word().to_owned())),
            'A'..='Z' => {
                let name = self.word().to_owned();
                match self.take("(") {
                    true => self.list(")").map(|arguments| Expression::Call(name, arguments)),
                    // It is a keyword, such as `REPEAT`.
                    false => Some(Expression::Text(name)),
                }
            }
            _ => None,
        }
    }

    fn number(&mut self) -> Option<Expression> {
        let digits = |text: &str| text.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
        let mut end = digits(self.rest);
        if let Some(exponent) = self.rest.get(end..)?.strip_prefix(['e', 'E']) {
            let unsigned = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
            let length = unsigned.bytes().take_while(u8::is_ascii_digit).count();
            if length > 0 {
                end += 1 + exponent.len() - unsigned.len() + length;
            }
        }
        let (number, rest) = self.rest.split_at_checked(end)?;
        self.rest = rest;
        number.parse().ok().filter(|number: &f64| number.is_finite()).map(Expression::Number)
    }

    fn list(&mut self, end: &str) -> Option<Vec<Expression>> {
        let mut all = Vec::new();
        if self.take(end) {
            return Some(all);
        }
        loop {
            all.push(self.binary(0)?);
            if self.take(end) {
                return Some(all);
            }
            if !self.take(",") {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Prints parentheses around each operation.
    fn parenthesized(expression: &Expression) -> String {
        match expression {
            Expression::Number(number) => number.to_string(),
            Expression::Text(text) => format!("'{text}'"),
            Expression::Id(id) => id.clone(),
            Expression::Negative(inner) => format!("-{}", parenthesized(inner)),
            Expression::Chain(first, rest) => rest.iter().fold(parenthesized(first), |left, (operator, right)| {
                let sign = OPERATORS.iter().find(|(_, other, _)| other == operator).unwrap().0;
                format!("({left}{sign}{})", parenthesized(right))
            }),
            Expression::Call(name, all) => {
                format!("{name}({})", all.iter().map(parenthesized).collect::<Vec<_>>().join(","))
            }
            Expression::List(all) => format!("[{}]", all.iter().map(parenthesized).collect::<Vec<_>>().join(",")),
        }
    }

    #[test]
    fn operators_bind_as_usual() {
        for (text, expected) in [
            ("m1 + m2*3", "(m1+(m2*3))"),
            ("a-b-c", "((a-b)-c)"),
            ("(a+b)/c", "((a+b)/c)"),
            ("-a^2*b", "(-(a^2)*b)"),
            ("a > 1.5e3 AND b<=2 OR c", "(((a>1500)&&(b<=2))||c)"),
            ("IF(m1>5, m1, 0)", "IF((m1>5),m1,0)"),
            ("SUM([a, METRICS(\"cpu\")])", "SUM([a,METRICS('cpu')])"),
            (
                "SEARCH('{AWS/EC2,InstanceId} MetricName=\"CPUUtilization\"', 'Average', 300)",
                "SEARCH('{AWS/EC2,InstanceId} MetricName=\"CPUUtilization\"','Average',300)",
            ),
            ("FILL(m1, REPEAT)", "FILL(m1,'REPEAT')"),
            ("ORDERS1(orders)", "ORDERS1(orders)"),
        ] {
            assert_eq!(parse(text).as_ref().map(parenthesized).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn invalid_expressions_are_rejected() {
        let deep = format!("{}1{}", "(".repeat(1_000), ")".repeat(1_000));
        for text in ["", "m1 +", "(m1", "m1 m2", "SUM(", "'a", "1..2", "#", "m1 = 2", "é", &deep, &"-".repeat(2_000)] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, rng_seed: proptest::test_runner::RngSeed::Fixed(3), ..ProptestConfig::default() })]

        #[test]
        fn parsing_never_panics(text in r#"([a-z0-9+*/^<>=!()\[\],.'" -]|SUM|AND|é){0,40}"#) {
            if let Some(expression) = parse(&text) {
                prop_assert_eq!(parse(&parenthesized(&expression)).map(|again| parenthesized(&again)), Some(parenthesized(&expression)));
            }
        }
    }
}
