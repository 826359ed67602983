package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// parsePlacements reads a word for each member: its leaders or -, then +N if it helps, * if it is busy and ? if absent.
func parsePlacements(text string) (members []*placement) {
	for _, word := range strings.Fields(text) {
		p := &placement{helps: wire.NoNode, busy: strings.Contains(word, "*"), absent: strings.Contains(word, "?")}
		own, helps, _ := strings.Cut(strings.Trim(word, "-*?"), "+")
		for _, digit := range own {
			p.leaders = append(p.leaders, wire.NodeID(digit-'0'))
		}
		fmt.Sscan(helps, &p.helps)
		members = append(members, p)
	}
	return members
}

func formatPlacements(members []*placement) string {
	words := make([]string, len(members))
	for i, p := range members {
		for _, id := range p.leaders {
			words[i] += fmt.Sprint(id)
		}
		if p.helps != wire.NoNode {
			words[i] += fmt.Sprint("+", p.helps)
		}
	}
	return strings.Join(words, " ")
}

const idleLeader = -1 // in place of a backlog

func demandsOf(backlogs ...int64) (demands []demand) {
	for i, n := range backlogs {
		demands = append(demands, demand{wire.NodeID(i + 1), max(n, 0), n == idleLeader})
	}
	return demands
}

func TestSpread(t *testing.T) {
	f := func(before, want string, backlogs ...int64) {
		t.Helper()
		members := parsePlacements(before)
		spread(members, demandsOf(backlogs...), false)
		equal(t, "the spread of "+before, formatPlacements(members), want)
	}
	const idle = idleLeader

	f("- - -", "1 1 1", 0)
	f("-", "123", 0, 0, 0)
	f("123 -", "12 3", 0, 0, 0)
	f("12 3 -", "1 3 2", 0, 0, 0)
	f("1 3 2", "1 1 2", 0, 0)                // a leader has gone
	f("1 1* 2", "3 1 2", 0, 0, 0)            // and is back
	f("1? 2 3", "1 21 3", 0, 0, 0)           // an absent member covers nothing
	f("1 21 3", "1 2 3", 0, 0, 0)            // until it returns
	f("1 2 2* 3 3", "1 1 2 3 1", 99, 0, 0)   // spare members follow the backlog
	f("1 2* 2*", "1 2 2", 99, 0)             // busy ones stay
	f("1 2 3 3 3", "1 2 3 2 2", 10, 99, 0)   // by its size
	f("1 1 2 2 3 3", "1 1 2 1 3 3", 1, 0, 0) // one record needs one more member
	f("1* 1* 1* 2*", "1 1 2 2", 9999, 1)     // no leader starves
	f("1 1 1 2", "1 1 1 2", 0, idle)         // they keep up
	f("1 1 1 2", "1 1 2 2", idle, idle)
	f("1 2 3", "1 2+1 3", 99, idle, 0)
	f("1 2+1 3+1", "1 2+1 3", 0, idle, 0) // its own leader has work
	f("1 2+1 3", "1 2+3 3", 0, idle, 99)
	f("1 2+1", "1 2", idle, idle)
}

func TestSpreadCoversEveryLeaderAndSettles(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var members []*placement
	for range 20000 {
		members = slices.DeleteFunc(members, func(*placement) bool { return random.IntN(3) == 0 })
		for _, p := range members {
			p.busy, p.absent = random.IntN(2) == 0, random.IntN(8) == 0
		}
		members = append(members, parsePlacements(strings.Repeat("- ", 1+random.IntN(3)))...)
		backlogs := make([]int64, 1+random.IntN(6))
		for i := range backlogs {
			backlogs[i] = []int64{idleLeader, 0, 1, 500}[random.IntN(4)]
		}
		spread(members, demandsOf(backlogs...), false)
		got := formatPlacements(members)
		covered, seats, present := map[wire.NodeID]bool{}, 0, 0
		for _, p := range members {
			equal(t, "a sound member in "+got, len(p.leaders) > 0 && !slices.Contains(p.leaders, p.helps), true)
			if !p.absent {
				present, seats = present+1, seats+len(p.leaders)
				for _, id := range p.leaders {
					covered[id] = true
				}
			}
		}
		equal(t, "the number of leaders in "+got, len(covered), len(backlogs))
		equal(t, "the number of places in "+got, seats, max(present, len(backlogs)))
		spread(members, demandsOf(backlogs...), false)
		equal(t, fmt.Sprint("a second spread with ", backlogs), formatPlacements(members), got)
	}
}
