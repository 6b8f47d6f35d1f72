//! Compiles a tree into instructions for a backtracking matcher. Counted repetitions are written out.

use crate::class::Class;
use crate::parse::{Assertion, Nested, Node, Tree};
use crate::{Budget, PatternError};

const INSTRUCTIONS_MAX: usize = 1 << 17;
/// Each capturing group has a slot for its start, one for its end, and one for the start of a match in progress.
pub const SLOTS_PER_GROUP: usize = 3;

/// Targets are indexes of instructions. A slot holds a position in the value.
#[derive(Clone, Copy)]
pub enum Instruction {
    Class(usize),
    Assert(Assertion),
    /// Continues with the first target, and with the second if that fails.
    Split(usize, usize),
    Jump(usize),
    Save {
        slot: usize,
    },
    EndCapture {
        group: usize,
    },
    /// Leaves a loop whose body has matched nothing since the slot was saved.
    ExitIfEmpty {
        slot: usize,
        exit: usize,
    },
    BackReference {
        group: usize,
        ignores_case: bool,
    },
    /// Its body follows, up to `next`, and matches at most `chars_max` characters.
    Nested {
        kind: Nested,
        next: usize,
        chars_max: usize,
    },
    Accept,
}

pub struct Program {
    pub instructions: Vec<Instruction>,
    pub classes: Vec<Class>,
    pub groups: usize,
    pub slots: usize,
    pub has_back_references: bool,
}

pub fn compile(tree: Tree, budget: &Budget) -> Result<Program, PatternError> {
    let Tree { root, classes, groups, has_back_references } = tree;
    let slots = (groups + 1) * SLOTS_PER_GROUP;
    let mut program = Program { instructions: Vec::new(), classes, groups, slots, has_back_references };
    program.add(&root, budget)?;
    program.push(Instruction::Accept);
    budget.charge(program.instructions.len())?;
    let ranges: usize = program.classes.iter().map(|class| size_of_val(class.ranges())).sum();
    budget.reserve(size_of_val(program.instructions.as_slice()) + ranges)?;
    Ok(program)
}

impl Program {
    fn push(&mut self, instruction: Instruction) -> usize {
        self.instructions.push(instruction);
        self.instructions.len() - 1
    }

    /// Adds an instruction that is replaced once its target is known.
    fn reserve(&mut self) -> usize {
        self.push(Instruction::Accept)
    }

    /// Adds the instructions of a node, and returns how many characters it matches at most.
    fn add(&mut self, node: &Node, budget: &Budget) -> Result<usize, PatternError> {
        budget.charge(4)?;
        if self.instructions.len() > INSTRUCTIONS_MAX {
            return Err(PatternError::TooComplex);
        }
        let mut chars_max: usize = 0;
        match *node {
            Node::Class(class) => {
                self.push(Instruction::Class(class));
                chars_max = 1;
            }
            Node::Assert(assertion) => _ = self.push(Instruction::Assert(assertion)),
            Node::BackReference { group, ignores_case } => {
                self.push(Instruction::BackReference { group, ignores_case });
                chars_max = usize::MAX;
            }
            Node::Sequence(ref nodes) => {
                for node in nodes {
                    chars_max = chars_max.saturating_add(self.add(node, budget)?);
                }
            }
            Node::Alternatives(ref nodes) => {
                let mut jumps = Vec::new();
                for (index, node) in nodes.iter().enumerate() {
                    let split = (index + 1 < nodes.len()).then(|| self.reserve());
                    chars_max = chars_max.max(self.add(node, budget)?);
                    if let Some(split) = split {
                        jumps.push(self.reserve());
                        self.instructions[split] = Instruction::Split(split + 1, self.instructions.len());
                    }
                }
                for jump in jumps {
                    self.instructions[jump] = Instruction::Jump(self.instructions.len());
                }
            }
            Node::Capture(group, ref body) => {
                self.push(Instruction::Save { slot: group * SLOTS_PER_GROUP + 2 });
                chars_max = self.add(body, budget)?;
                self.push(Instruction::EndCapture { group });
            }
            Node::Nested(kind, ref body) => {
                let start = self.reserve();
                let body_chars_max = self.add(body, budget)?;
                let next = self.push(Instruction::Accept) + 1;
                self.instructions[start] = Instruction::Nested { kind, next, chars_max: body_chars_max };
                chars_max = if matches!(kind, Nested::Atomic) { body_chars_max } else { 0 };
            }
            Node::Repeat { ref body, min, max, is_lazy } => {
                for _ in 0..min {
                    chars_max = chars_max.saturating_add(self.add(body, budget)?);
                }
                let mut splits = Vec::new();
                for _ in min..max.unwrap_or(min) {
                    splits.push(self.reserve());
                    chars_max = chars_max.saturating_add(self.add(body, budget)?);
                }
                if max.is_none() {
                    splits.push(self.add_loop(body, budget)?);
                    chars_max = usize::MAX;
                }
                let exit = self.instructions.len();
                for split in splits {
                    let (first, second) = if is_lazy { (exit, split + 1) } else { (split + 1, exit) };
                    self.instructions[split] = Instruction::Split(first, second);
                }
            }
        }
        Ok(chars_max)
    }

    /// Returns the index of the loop's split, which the caller writes.
    fn add_loop(&mut self, body: &Node, budget: &Budget) -> Result<usize, PatternError> {
        let split = self.reserve();
        if let Node::Class(_) = body {
            self.add(body, budget)?;
        } else {
            let slot = self.slots;
            self.slots += 1;
            self.push(Instruction::Save { slot });
            self.add(body, budget)?;
            self.push(Instruction::ExitIfEmpty { slot, exit: self.instructions.len() + 2 });
        }
        self.push(Instruction::Jump(split));
        Ok(split)
    }
}
