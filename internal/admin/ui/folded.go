package ui

import (
	"io"
	"strings"
)

// narrowest is the width below which a column is not folded.
const narrowest = 20

// foldedTable draws a table that loses no text. If it is too wide, the widest cells continue on further lines.
// Words and the last column are never broken, so a table can still be wider than the screen.
func foldedTable(w io.Writer, o Options, cols []column, rows [][]cell) {
	last := len(cols) - 1
	width, least := make([]int, len(cols)), make([]int, len(cols))
	total := -2
	for i, col := range cols {
		width[i], least[i] = runes(col.head), narrowest
		for _, r := range rows {
			width[i] = max(width[i], runes(r[i].text))
			for _, word := range strings.Fields(r[i].text) {
				least[i] = max(least[i], runes(word))
			}
		}
		total += width[i] + 2
	}
	for ; total > o.width(); total-- {
		widest := -1
		for i := range last {
			if width[i] > least[i] && (widest < 0 || width[i] > width[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		width[widest]--
	}
	var folded [][]cell
	for _, r := range rows {
		first := len(folded)
		for i, f := range r {
			for n, line := range fold(f.text, width[i]) {
				if first+n == len(folded) {
					folded = append(folded, make([]cell, len(cols)))
				}
				folded[first+n][i] = cell{line, f.style}
			}
		}
	}
	o.Width = max(o.width(), total)
	table(w, o, cols, folded)
}

// fold breaks text at spaces into lines of at most width runes.
func fold(text string, width int) []string {
	var lines []string
	for i, word := range strings.Split(text, " ") {
		if n := len(lines) - 1; i > 0 && runes(lines[n])+1+runes(word) <= width {
			lines[n] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
