//! Matches a value by backtracking.

use crate::class::{self, LINE_ENDS};
use crate::compile::{Instruction, Program, SLOTS_PER_GROUP};
use crate::parse::{Assertion, Nested};
use crate::{Budget, PatternError};
use std::ops::RangeInclusive;

/// The limit of alternatives that are still to be tried, and of changes to slots that may have to be undone.
const STACK_MAX: usize = 1 << 19;

struct Alternative {
    target: usize,
    position: usize,
    /// The length of [`Matcher::undo`] when the alternative was recorded.
    undo_len: usize,
}

struct Matcher<'m> {
    program: &'m Program,
    value: Vec<char>,
    slots: Vec<Option<usize>>,
    /// Slots with their previous contents.
    undo: Vec<(usize, Option<usize>)>,
    alternatives: Vec<Alternative>,
    /// For each split, a bit for each position at which it was tried. A second attempt would fail like the first.
    visited: Vec<Vec<u8>>,
    budget: &'m Budget,
}

pub fn search(program: &Program, value: &str, is_whole: bool, budget: &Budget) -> Result<bool, PatternError> {
    budget.charge(value.len() + program.instructions.len() + program.slots)?;
    let value: Vec<char> = value.chars().collect();
    let (starts, end) = if is_whole { (0..=0, Some(value.len())) } else { (0..=value.len(), None) };
    let (slots, visited) = (vec![None; program.slots], vec![Vec::new(); program.instructions.len()]);
    let mut matcher = Matcher { program, value, slots, undo: Vec::new(), alternatives: Vec::new(), visited, budget };
    Ok(matcher.run(0, starts, end)?.is_some())
}

impl Matcher<'_> {
    /// Runs from `target` at each of the starting positions, until a match ends at `end`, or anywhere if there is none.
    /// Returns the end of the match.
    fn run(
        &mut self,
        target: usize,
        starts: RangeInclusive<usize>,
        end: Option<usize>,
    ) -> Result<Option<usize>, PatternError> {
        let (floor, undo_len) = (self.alternatives.len(), self.undo.len());
        for position in starts {
            self.alternatives.push(Alternative { target, position, undo_len });
            while self.alternatives.len() > floor
                && let Some(alternative) = self.alternatives.pop()
            {
                self.restore(alternative.undo_len);
                if let Some(position) = self.follow(alternative.target, alternative.position)?
                    && end.is_none_or(|end| end == position)
                {
                    self.alternatives.truncate(floor);
                    return Ok(Some(position));
                }
            }
        }
        self.restore(undo_len);
        Ok(None)
    }

    /// Executes instructions until one fails or accepts, and records the alternatives on the way.
    fn follow(&mut self, mut next: usize, mut position: usize) -> Result<Option<usize>, PatternError> {
        loop {
            self.budget.charge(1)?;
            if self.alternatives.len() + self.undo.len() > STACK_MAX {
                return Err(PatternError::TooComplex);
            }
            let index = next;
            next += 1;
            match self.program.instructions[index] {
                Instruction::Accept => return Ok(Some(position)),
                Instruction::Class(class) => match self.value.get(position) {
                    Some(c) if class::contains(&self.program.classes[class], *c) => position += 1,
                    _ => return Ok(None),
                },
                Instruction::Assert(assertion) if self.holds(assertion, position) => {}
                Instruction::Assert(_) => return Ok(None),
                Instruction::Split(first, second) => {
                    if !self.visit(index, position)? {
                        return Ok(None);
                    }
                    self.alternatives.push(Alternative { target: second, position, undo_len: self.undo.len() });
                    next = first;
                }
                Instruction::Jump(target) => next = target,
                Instruction::Save { slot } => self.save(slot, Some(position)),
                Instruction::EndCapture { group } => {
                    let first = group * SLOTS_PER_GROUP;
                    self.save(first, self.slots[first + 2]);
                    self.save(first + 1, Some(position));
                }
                Instruction::ExitIfEmpty { slot, exit } if self.slots[slot] == Some(position) => next = exit,
                Instruction::ExitIfEmpty { .. } => {}
                Instruction::BackReference { group, ignores_case } => {
                    let Some(end) = self.repeat_capture(group, ignores_case, position)? else { return Ok(None) };
                    position = end;
                }
                Instruction::Nested { kind, next: after, chars_max } => {
                    // What failed in an earlier run of the body may succeed now.
                    for row in &mut self.visited[next..after] {
                        self.budget.charge(1 + row.len() / 32)?;
                        row.fill(0);
                    }
                    let end = match kind {
                        Nested::Behind { .. } => {
                            self.run(next, position.saturating_sub(chars_max)..=position, Some(position))?
                        }
                        Nested::Atomic | Nested::Ahead { .. } => self.run(next, position..=position, None)?,
                    };
                    match (kind, end) {
                        (Nested::Atomic, Some(end)) => position = end,
                        (Nested::Ahead { is_negated } | Nested::Behind { is_negated }, _)
                            if end.is_none() == is_negated => {}
                        _ => return Ok(None),
                    }
                    next = after;
                }
            }
        }
    }

    /// Returns false if the split was already tried at this position.
    fn visit(&mut self, split: usize, position: usize) -> Result<bool, PatternError> {
        // With back references, the outcome also depends on what the groups have captured.
        if self.program.has_back_references {
            return Ok(true);
        }
        let (row, byte, bit) = (&mut self.visited[split], position / 8, 1 << (position % 8));
        if row.len() <= byte {
            self.budget.charge(byte + 1 - row.len())?;
            row.resize(byte + 1, 0);
        }
        let is_new = row[byte] & bit == 0;
        row[byte] |= bit;
        Ok(is_new)
    }

    fn save(&mut self, slot: usize, position: Option<usize>) {
        self.undo.push((slot, std::mem::replace(&mut self.slots[slot], position)));
    }

    fn restore(&mut self, undo_len: usize) {
        for (slot, previous) in self.undo.drain(undo_len..).rev() {
            self.slots[slot] = previous;
        }
    }

    /// Matches the text that a group has captured, and returns the position after it.
    fn repeat_capture(&mut self, group: usize, ignores_case: bool, at: usize) -> Result<Option<usize>, PatternError> {
        let first = group * SLOTS_PER_GROUP;
        let slots = (group <= self.program.groups).then(|| self.slots[first].zip(self.slots[first + 1])).flatten();
        let Some(captured) = slots.and_then(|(start, end)| self.value.get(start..end)) else { return Ok(None) };
        let Some(here) = self.value.get(at..at + captured.len()) else { return Ok(None) };
        self.budget.charge(captured.len())?;
        let is_same = |(a, b): (&char, &char)| a == b || (ignores_case && a.eq_ignore_ascii_case(b));
        Ok(captured.iter().zip(here).all(is_same).then_some(at + captured.len()))
    }

    fn holds(&self, assertion: Assertion, position: usize) -> bool {
        let (before, rest) = self.value.split_at(position);
        let (previous, next) = (before.last(), rest.first());
        let ends_line = |c: Option<&char>| c.is_some_and(|c| LINE_ENDS.contains(c));
        let is_inside_crlf = (previous, next) == (Some(&'\r'), Some(&'\n'));
        let is_word = |c: Option<&char>| c.is_some_and(|c| c.is_alphanumeric() || *c == '_');
        match assertion {
            Assertion::Start => before.is_empty(),
            Assertion::End => rest.is_empty(),
            Assertion::LastLineEnd => {
                rest.is_empty() || rest == ['\r', '\n'] || (rest.len() == 1 && ends_line(next) && !is_inside_crlf)
            }
            Assertion::LineStart => !rest.is_empty() && (before.is_empty() || (ends_line(previous) && !is_inside_crlf)),
            Assertion::LineEnd => rest.is_empty() || (ends_line(next) && !is_inside_crlf),
            Assertion::WordBoundary { is_negated } => (is_word(previous) != is_word(next)) != is_negated,
        }
    }
}
