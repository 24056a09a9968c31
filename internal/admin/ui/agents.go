package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// Agents draws the installed OCF resource agents.
func Agents(w io.Writer, l []api.Agent, o Options) {
	if len(l) == 0 {
		fmt.Fprintln(w, "no OCF resource agents are installed")
		next(w, o, []string{"install the package resource-agents, or write an agent with hanode agent new NAME"})
		return
	}
	var rows [][]cell
	for _, a := range l {
		support := cell{a.Support, amber}
		switch a.Support {
		case api.AgentSupported:
			support = c(a.Support)
		case api.AgentRefused:
			support = cell{a.Support, red}
		}
		rows = append(rows, []cell{c(clean(a.Name)), support, c(clean(a.Reason))})
	}
	table(w, o, []column{{"AGENT", 5}, {"SUPPORT", 7}, {"REASON", 0}}, rows)
	fmt.Fprintln(w)
	next(w, o, []string{"hanode agent show AGENT"})
}

// Agent draws the metadata of an agent.
func Agent(w io.Writer, a *api.Agent, o Options) {
	fmt.Fprintln(w, strings.TrimSuffix(clean(a.Name)+": "+clean(a.Summary), ": "))
	fmt.Fprintln(w, strings.TrimSuffix(a.Support+": "+clean(a.Reason), ": "))
	if a.Description != "" {
		fmt.Fprintln(w)
		for line := range strings.SplitSeq(a.Description, "\n") {
			fmt.Fprintln(w, clean(strings.TrimSpace(line)))
		}
	}
	var rows [][]cell
	for _, p := range a.Parameters {
		kind, value, summary := p.Type, orDash(p.Default), p.Summary
		if len(p.Options) > 0 {
			kind = strings.Join(p.Options, "|")
		}
		if p.Deprecated {
			summary = "(deprecated) " + summary
		} else if p.Required && p.Default == "" {
			value = "(required)"
		}
		rows = append(rows, []cell{c(clean(p.Name)), c(clean(kind)), c(clean(value)), c(clean(summary))})
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
		table(w, o, []column{{"PARAMETER", 9}, {"TYPE", 4}, {"DEFAULT", 7}, {"DESCRIPTION", 0}}, rows)
	}
	advice := func(m api.Millis) cell {
		if m <= 0 {
			return c("-")
		}
		return c(span(m.D()))
	}
	rows = nil
	for _, x := range a.Actions {
		name := clean(x.Name)
		if x.Depth != 0 {
			name += fmt.Sprintf(" (depth %d)", x.Depth)
		}
		rows = append(rows, []cell{c(name), advice(x.TimeoutMs), advice(x.IntervalMs)})
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
		table(w, o, []column{{"ACTION", 6}, {"ADVISED TIMEOUT", 15}, {"ADVISED INTERVAL", 0}}, rows)
	}
}
