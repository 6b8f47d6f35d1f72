// A Testcontainers module for Breakwater. The guide is docs/guides/container.md.
"use strict";

const { BreakwaterError, RegionClient } = require("./client.js");
const { BreakwaterContainer, StartedBreakwaterContainer } = require("./container.js");

module.exports = { BreakwaterContainer, BreakwaterError, RegionClient, StartedBreakwaterContainer };
