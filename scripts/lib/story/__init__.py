"""The story of a shop that grows on a region of its own. scripts/story starts it; `chapters` has the steps."""
