package report

import (
	_ "embed"
	"html/template"
	"io"
)

// A Page is one file that needs no other: style and drawings stand in it, and
// nothing in it runs.
type Page struct {
	Title, Lead string
	Tiles       []Tile
	Notices     []string
	Figures     []Figure
	Groups      []Group
	Figured     []Fact
	Details     []Table
	Facts       []Fact // how it was measured
	Command     string
}

// A Tile is a headline figure.
type Tile struct{ Name, Value, Note string }

// A Fact is a labelled value.
type Fact struct{ Name, Value string }

// A Figure is a chart with its caption.
type Figure struct {
	Title, Text string
	Drawing     template.HTML
}

// A Table is folded until somebody opens it.
type Table struct {
	Title, Text, Command string
	Head                 []string
	Rows                 [][]string
	Figures              []Figure // below the table; they have no text
}

//go:embed page.html
var pageText string

var pageForm = template.Must(template.New("page").Parse(pageText))

func (p *Page) Write(w io.Writer) error { return pageForm.Execute(w, p) }

// A Group is the rows of one section on the page.
type Group struct {
	Title string
	Rows  []Row
}

// A Row is a formatted figure beside its baseline and target.
type Row struct {
	Workload, Unit, Standing, Why                  string
	Higher                                         bool
	Baseline, Engine, Ratio, Spread, Floor, Target string
	Class                                          string
	Drawing                                        template.HTML
}
