package recordcsv

import (
	"regexp"
	"unicode/utf8"
)

var negativeNumber = regexp.MustCompile(`^-\d+(\.\d+)?([eE][-+]?\d+)?$`)

// guard before a cell makes a spreadsheet take it as text.
const guard = '\''

// needsGuard reports whether a cell looks like a formula, or like one that has been guarded.
func needsGuard(cell []byte) bool {
	text := cell
	for len(text) > 0 && (text[0] == guard || text[0] == ' ' || text[0] == '\n') {
		text = text[1:]
	}
	switch first, _ := utf8.DecodeRune(text); first {
	case '-':
		return !negativeNumber.Match(cell)
	case '=', '+', '@', '\t', '\r', '＝', '＋', '－', '＠':
		return true
	}
	return false
}

func unguard(cell []byte) []byte {
	if len(cell) > 0 && cell[0] == guard && needsGuard(cell[1:]) {
		return cell[1:]
	}
	return cell
}
