//! Parses statements. Nothing here depends on a table's schema.

use crate::condition::where_clause;
use crate::error::StatementError;
use crate::expression::{Kind, Parse, Parser, format_span};
use crate::lexer::TokenKind;
use crate::update::{Clause, update};
use crate::values::{Input, item};
use crate::words::unexpected;
use crate::{PARAMETERS_BYTES_MAX, STATEMENT_LENGTH_MAX};
use breakwater_items::expression::{Action as Change, Condition, Path, SetOperand, SetValue, Step, Update};
use breakwater_items::{AttributeValue, Item, size};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    pub table: String,
    /// Only a SELECT can name an index.
    pub index: Option<String>,
    pub action: Action,
    /// Extra parameters are rejected only after authorization, as at AWS.
    pub(crate) has_unused_parameters: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Select {
        /// None for `*`.
        columns: Option<Vec<Column>>,
        condition: Option<Condition>,
        order: Vec<Order>,
    },
    Insert {
        item: Item,
    },
    Update {
        update: Update,
        condition: Option<Condition>,
        returning: Option<Returning>,
    },
    Delete {
        condition: Option<Condition>,
        /// This is either [`Returning::AllOld`] or `None`.
        returning: Option<Returning>,
    },
}

/// A selected path and the name under which its value is returned, which is the last name in the path.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    pub name: String,
    pub path: Path,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    pub attribute: String,
    pub descending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Returning {
    AllOld,
    ModifiedOld,
    AllNew,
    ModifiedNew,
}

const NAME_RULE: &str =
    "Table name should be within the length [3, 255] and only contain 'a-z', 'A-Z', '0-9', '-', '_', '.'.";
const ALIASING: &str = "Aliasing is not supported";

impl Statement {
    pub fn parse(text: &str, parameters: &[AttributeValue]) -> Result<Statement, StatementError> {
        if text.chars().count() > STATEMENT_LENGTH_MAX {
            return StatementError::unsupported(format!(
                "The statement has more than {STATEMENT_LENGTH_MAX} characters"
            ));
        }
        if parameters.iter().map(size::value_size).sum::<usize>() > PARAMETERS_BYTES_MAX {
            return StatementError::unsupported("The parameters have more than 2 MB");
        }
        let mut parser = Parser::new(text)?;
        let input = Input { text, parameters };
        let mut statement = if parser.accept_word("SELECT") {
            parser.select(input)?
        } else if parser.accept_word("INSERT") {
            parser.insert(input)?
        } else if parser.accept_word("UPDATE") {
            parser.update(input)?
        } else if parser.accept_word("DELETE") {
            parser.delete(input)?
        } else if parser.at_word("EXISTS") {
            return StatementError::unsupported("EXISTS can only be used in ExecuteTransaction write requests.");
        } else {
            return Err(StatementError::Syntax("Expected data manipulation"));
        };
        if parser.parameters > parameters.len() {
            return Err(StatementError::ParameterCount);
        }
        statement.has_unused_parameters = parser.parameters < parameters.len();
        Ok(statement)
    }

    /// Whether the statement is read-only.
    pub fn reads(&self) -> bool {
        matches!(self.action, Action::Select { .. })
    }

    /// The top-level attributes that the statement names anywhere.
    pub fn attributes(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        let condition = match &self.action {
            Action::Select { columns, condition, order } => {
                names.extend(columns.iter().flatten().map(|column| &*column.path.attribute));
                names.extend(order.iter().map(|order| &*order.attribute));
                condition
            }
            Action::Insert { item } => {
                names.extend(item.keys().map(String::as_str));
                &None
            }
            Action::Update { update, condition, .. } => {
                update.actions().iter().for_each(|change| read_by(change, &mut names));
                names.extend(update.document_paths().map(|path| &*path.attribute));
                condition
            }
            Action::Delete { condition, .. } => condition,
        };
        names.extend(condition.iter().flat_map(Condition::document_paths).map(|path| &*path.attribute));
        names
    }
}

/// Collects the attributes that a SET reads its value from.
fn read_by<'u>(change: &'u Change, names: &mut BTreeSet<&'u str>) {
    fn operand<'u>(input: &'u SetOperand, names: &mut BTreeSet<&'u str>) {
        match input {
            SetOperand::Path(path) => drop(names.insert(&path.attribute)),
            SetOperand::Value(_) => {}
            SetOperand::IfNotExists(path, default) => {
                names.insert(&path.attribute);
                operand(default, names);
            }
            SetOperand::ListAppend(first, second) => [first, second].into_iter().for_each(|one| operand(one, names)),
        }
    }
    match change {
        Change::Set(_, SetValue::Operand(value)) => operand(value, names),
        Change::Set(_, SetValue::Sum(left, right) | SetValue::Difference(left, right)) => {
            [left, right].into_iter().for_each(|one| operand(one, names));
        }
        Change::Remove(_) | Change::Add(..) | Change::Delete(..) => {}
    }
}

fn column(path: Path) -> Column {
    let mut name = path.attribute.clone();
    for step in &path.steps {
        match step {
            Step::Name(step) => name.clone_from(step),
            Step::Index(index) => name.push_str(&format!("[{index}]")),
        }
    }
    Column { name, path }
}

impl Parser<'_> {
    fn select(&mut self, input: Input<'_>) -> Parse<Statement> {
        let columns = if self.accept("*") { None } else { Some(self.columns()?) };
        if !self.accept_word("FROM") {
            return Err(StatementError::Syntax("Expected FROM after SELECT list"));
        }
        let missing = match self.peek().kind {
            TokenKind::Word => unexpected(self.text_of(self.peek())),
            _ => "Unexpected term",
        };
        let (table, index) = self.target(missing)?;
        let condition = self.condition(input)?;
        let order = self.order()?;
        self.end()?;
        let action = Action::Select { columns, condition, order };
        Ok(Statement { table, index, action, has_unused_parameters: false })
    }

    fn columns(&mut self) -> Parse<Vec<Column>> {
        let mut columns: Vec<Column> = Vec::new();
        loop {
            let unexpected = |span| format!("Unexpected path component at {}", format_span(self.text, span));
            let token = self.peek();
            if token.kind == TokenKind::Word && self.peek_next().kind == TokenKind::Symbol("(") {
                let span = crate::expression::Span { start: token.start, end: token.end };
                return StatementError::unsupported(unexpected(span));
            }
            let node = self.expression()?;
            let Kind::Path(path) = node.kind else {
                let at = format_span(self.text, node.span);
                return StatementError::unsupported(format!("Unexpected path component at {at}"));
            };
            let column = column(path);
            if columns.iter().any(|other| other.name == column.name) {
                let name = column.name;
                return StatementError::unsupported(format!("Duplicate identifiers in select clause: {name}"));
            }
            columns.push(column);
            if self.at_word("AS") || self.accept_name().is_some() {
                return StatementError::unsupported(ALIASING);
            }
            if !self.accept(",") {
                return Ok(columns);
            }
        }
    }

    fn insert(&mut self, input: Input<'_>) -> Parse<Statement> {
        if !self.accept_word("INTO") {
            return Err(StatementError::Syntax("Expected INTO"));
        }
        let name = self.accept_name().ok_or(StatementError::Syntax("Expected identifier for simple path"))?;
        let table = named(name)?;
        if !self.accept_word("VALUE") {
            return match self.peek().kind {
                TokenKind::End => Err(StatementError::Syntax("Unexpected term")),
                TokenKind::Symbol(".") => Err(StatementError::Syntax("Unexpected token after expression")),
                _ => StatementError::unsupported(
                    "Unsupported operation: Inserting multiple items in a single statement is not supported, use \
                     \"INSERT INTO tableName VALUE item\" instead",
                ),
            };
        }
        let node = self.expression()?;
        if self.at_word("RETURNING") {
            return StatementError::unsupported("RETURNING is not supported in INSERT");
        }
        self.end()?;
        let action = Action::Insert { item: item(&node, input)? };
        Ok(Statement { table, index: None, action, has_unused_parameters: false })
    }

    fn update(&mut self, input: Input<'_>) -> Parse<Statement> {
        let table = self.write_target()?;
        let mut clauses = Vec::new();
        loop {
            if self.accept_word("SET") {
                loop {
                    let path = self.target_path()?;
                    self.expect("=", "Expected EQ")?;
                    clauses.push(Clause::Set(path, self.expression()?));
                    if !self.accept(",") {
                        break;
                    }
                }
            } else if self.accept_word("REMOVE") {
                clauses.push(Clause::Remove(self.target_path()?));
            } else {
                break;
            }
        }
        if clauses.is_empty() {
            return Err(StatementError::Syntax("Expected data manipulation"));
        }
        let condition = self.condition(input)?;
        let returning = self.returning()?;
        self.end()?;
        let action = Action::Update { update: update(clauses, input)?, condition, returning };
        Ok(Statement { table, index: None, action, has_unused_parameters: false })
    }

    fn delete(&mut self, input: Input<'_>) -> Parse<Statement> {
        if !self.accept_word("FROM") {
            return Err(StatementError::Syntax("Expected FROM"));
        }
        let table = self.write_target()?;
        let condition = self.condition(input)?;
        let returning = self.returning()?;
        self.end()?;
        let clause = match returning {
            None | Some(Returning::AllOld) => None,
            Some(Returning::AllNew) => Some("ALL NEW"),
            Some(Returning::ModifiedOld) => Some("MODIFIED OLD"),
            Some(Returning::ModifiedNew) => Some("MODIFIED NEW"),
        };
        if let Some(clause) = clause {
            return StatementError::unsupported(format!(
                "Invalid returning clause: RETURNING {clause} *. Only RETURNING ALL OLD * is allowed in DELETE statements."
            ));
        }
        Ok(Statement {
            table,
            index: None,
            action: Action::Delete { condition, returning },
            has_unused_parameters: false,
        })
    }

    // ---- clauses

    /// Parses the name of the table to write to.
    fn write_target(&mut self) -> Parse<String> {
        match self.target("Expected identifier for simple path")? {
            (table, None) => Ok(table),
            (_, Some(_)) => StatementError::unsupported("This operation is not supported on an index"),
        }
    }

    /// Parses `table` or `"table"."index"`.
    fn target(&mut self, missing: &'static str) -> Parse<(String, Option<String>)> {
        let mut names = vec![self.accept_name().ok_or(StatementError::Syntax(missing))?];
        while self.accept(".") {
            names.push(self.accept_name().ok_or(StatementError::Syntax("Invalid path dot component"))?);
        }
        if names.len() > 2 {
            return StatementError::unsupported("A path may contain at most 2 components in the FROM clause");
        }
        if self.at_word("AS") || self.accept_name().is_some() {
            return StatementError::unsupported(ALIASING);
        }
        if names.iter().any(String::is_empty) {
            return StatementError::unsupported("Path component cannot be an empty string");
        }
        let mut names = names.into_iter().map(named);
        let table = names.next().transpose()?.unwrap_or_default();
        Ok((table, names.next().transpose()?))
    }

    fn target_path(&mut self) -> Parse<Path> {
        let name = self.accept_name().ok_or(StatementError::Syntax("Expected identifier for simple path"))?;
        self.path(name, Vec::new())
    }

    fn condition(&mut self, input: Input<'_>) -> Parse<Option<Condition>> {
        if !self.accept_word("WHERE") {
            return Ok(None);
        }
        let node = self.expression()?;
        where_clause(&node, input).map(Some)
    }

    fn order(&mut self) -> Parse<Vec<Order>> {
        let mut order = Vec::new();
        if !self.accept_word("ORDER") {
            return Ok(order);
        }
        if !self.accept_word("BY") {
            return Err(StatementError::Syntax("Expected BY"));
        }
        loop {
            let node = self.expression()?;
            let attribute = match node.kind {
                Kind::Path(Path { attribute, steps }) if steps.is_empty() => attribute,
                _ => {
                    let at = format_span(self.text, node.span);
                    return StatementError::unsupported(format!(
                        "Argument to ORDER BY must be of type VariableReference. Type: PATH at {at}"
                    ));
                }
            };
            let descending = self.accept_word("DESC");
            if !descending {
                self.accept_word("ASC");
            }
            order.push(Order { attribute, descending });
            if !self.accept(",") {
                return Ok(order);
            }
        }
    }

    fn returning(&mut self) -> Parse<Option<Returning>> {
        if !self.accept_word("RETURNING") {
            return Ok(None);
        }
        let all = self.accept_word("ALL");
        if !all && !self.accept_word("MODIFIED") {
            return Err(StatementError::Syntax("Expected ALL or MODIFIED"));
        }
        let old = self.accept_word("OLD");
        if !old && !self.accept_word("NEW") {
            return Err(StatementError::Syntax("Expected OLD or NEW"));
        }
        if !self.accept("*") {
            return StatementError::unsupported(
                "Expected '*' after ( MODIFIED | ALL ) ( NEW | OLD ) in RETURNING clause",
            );
        }
        Ok(Some(match (all, old) {
            (true, true) => Returning::AllOld,
            (true, false) => Returning::AllNew,
            (false, true) => Returning::ModifiedOld,
            (false, false) => Returning::ModifiedNew,
        }))
    }

    fn end(&mut self) -> Parse<()> {
        self.accept(";");
        let token = self.peek();
        if token.kind == TokenKind::End {
            return Ok(());
        }
        for clause in ["LIMIT", "OFFSET", "GROUP", "HAVING"] {
            if self.at_word(clause) {
                return StatementError::unsupported(format!("Unsupported clause: {clause}"));
            }
        }
        Err(StatementError::Syntax("Unexpected token after expression"))
    }
}

fn named(name: String) -> Parse<String> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    match (3..=255).contains(&name.len()) && name.bytes().all(fits) {
        true => Ok(name),
        false => StatementError::unsupported(NAME_RULE),
    }
}
