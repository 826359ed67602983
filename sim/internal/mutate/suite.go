package main

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	switchPackage = "internal/mutantswitch"
	noMutant      = 0                // the id that selects none
	maxTestTime   = 10 * time.Minute // without a mutant
)

//go:embed testdata/switch.go
var switchSource []byte

// notMutated matches the files that serve only tests and inspection.
var notMutated = regexp.MustCompile(`/(memfs\w*|dump\w*|logtest)\.go$`)

// A test is one test function in a binary with all mutants.
type test struct {
	binary, dir, name string
	cpu, elapsed      time.Duration  // without a mutant
	kills             map[string]int // by the mutant's file; guarded by suite.mu
}

// A suite holds the mutants and the tests of one package tree.
type suite struct {
	scratch string
	mutants []mutant
	tests   []*test

	mu        sync.Mutex
	reachedBy map[int][]*test // by the mutant's id
}

// build compiles the tests of a tree into the directory scratch, and lists those that match a pattern.
func build(tree, scratch, pattern string) (*suite, error) {
	packages, err := load(tree)
	if err != nil {
		return nil, err
	}
	s := &suite{scratch: scratch, reachedBy: map[int][]*test{}}
	overlay, err := s.plant(packages)
	if err != nil {
		return nil, err
	}
	for i, p := range packages {
		if p.DepOnly || len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 {
			continue
		}
		binary := filepath.Join(scratch, fmt.Sprint(i, ".test"))
		if _, err := goCommand("test", "-vet=off", "-c", "-overlay", overlay, "-o", binary, p.ImportPath); err != nil {
			return nil, err
		}
		names, err := exec.Command(binary, "-test.list", pattern).Output()
		if err != nil {
			return nil, err
		}
		for name := range strings.FieldsSeq(string(names)) {
			s.tests = append(s.tests, &test{binary: binary, dir: p.Dir, name: name, kills: map[string]int{}})
		}
	}
	return s, nil
}

// plant finds the mutants, and returns the name of the overlay file that contains them.
func (s *suite) plant(packages []*pkg) (string, error) {
	if len(packages) == 0 {
		return "", errors.New("no packages")
	}
	sources := map[string][]byte{filepath.Join(packages[0].Module.Dir, switchPackage, "switch.go"): switchSource}
	planter := planter{disk: diskCalls{}, names: map[string]int{}}
	for _, p := range packages {
		planter.disk.add(p)
		for i, file := range p.files {
			name := filepath.Join(p.Dir, p.GoFiles[i])
			if p.DepOnly || notMutated.MatchString(name) {
				continue
			}
			source, err := os.ReadFile(name)
			if err != nil {
				return "", err
			}
			if mutated := planter.plant(p, file, source); mutated != nil {
				sources[name] = mutated
			}
		}
	}
	s.mutants = planter.mutants

	replace := map[string]string{}
	for name, source := range sources {
		replace[name] = filepath.Join(s.scratch, fmt.Sprint(len(replace), "-", filepath.Base(name)))
		if err := os.WriteFile(replace[name], source, 0o600); err != nil {
			return "", err
		}
	}
	overlay := filepath.Join(s.scratch, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	return overlay, cmp.Or(err, os.WriteFile(overlay, text, 0o600))
}

// command returns a run of t with bounded CPU time and memory, since a mutant may loop for ever.
func (s *suite) command(ctx context.Context, t *test, cpu time.Duration, setting string) *exec.Cmd {
	limits := fmt.Sprintf(`ulimit -c 0; ulimit -t %.0f; ulimit -d 4000000; exec "$0" "$@"`, cpu.Seconds())
	cmd := exec.CommandContext(ctx, "sh", "-c", limits, t.binary, "-test.failfast", "-test.run", "^"+t.name+"$")
	cmd.Dir = t.dir
	cmd.Env = append(cmd.Environ(), setting, "TMPDIR="+s.scratch, "TEST_LONG=")
	return cmd
}

// survey runs a test without a mutant, and records its cost and the mutants that it reaches.
func (s *suite) survey(t *test) error {
	hits := t.binary + "-" + t.name
	if err := os.WriteFile(hits, nil, 0o600); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxTestTime)
	defer cancel()
	began := time.Now()
	cmd := s.command(ctx, t, maxTestTime, "MUTANT_HITS="+hits)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s fails without a mutant: %w\n%s", t.name, err, out)
	}
	t.elapsed = time.Since(began)
	t.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	ids, err := os.ReadFile(hits)
	s.mu.Lock()
	defer s.mu.Unlock()
	for field := range strings.FieldsSeq(string(ids)) {
		id, _ := strconv.Atoi(field)
		s.reachedBy[id] = append(s.reachedBy[id], t)
	}
	return err
}

// killer returns a test that fails or hangs with the mutant, or nil. It first tries
// cheap tests, and tests that have killed other mutants of the same file.
func (s *suite) killer(m mutant) (*test, error) {
	cost := func(t *test) time.Duration { return t.cpu / time.Duration(1+10*t.kills[m.at.Filename]) }
	s.mu.Lock()
	tests := slices.SortedFunc(slices.Values(s.reachedBy[m.id]), func(a, b *test) int { return cmp.Compare(cost(a), cost(b)) })
	s.mu.Unlock()
	for _, t := range tests {
		failed, err := s.fails(t, m)
		if err != nil {
			return nil, err
		}
		if failed {
			s.mu.Lock()
			t.kills[m.at.Filename]++
			s.mu.Unlock()
			return t, nil
		}
	}
	return nil, nil
}

// fails reports whether t fails or hangs with the mutant. The machine may be busier than it was
// during the survey, so a time-out counts only if it recurs under a limit from a new measurement.
func (s *suite) fails(t *test, m mutant) (bool, error) {
	err := s.try(t, m.id, hangLimit(t.elapsed))
	if err == errTimeout {
		began := time.Now()
		if err := s.try(t, noMutant, maxTestTime); err != nil {
			return false, fmt.Errorf("%s fails without a mutant: %w", t.name, err)
		}
		err = s.try(t, m.id, hangLimit(time.Since(began)))
	}
	if _, exited := errors.AsType[*exec.ExitError](err); exited || err == errTimeout {
		return true, nil
	}
	return false, err
}

// hangLimit returns how long a test may take with a mutant, given how long it took without.
func hangLimit(elapsed time.Duration) time.Duration { return 10*elapsed + 5*time.Second }

var errTimeout = errors.New("timed out")

// try runs t with the mutant of that id. The error is errTimeout if it exceeds the limit.
func (s *suite) try(t *test, id int, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	err := s.command(ctx, t, 4*t.cpu+2*time.Second, fmt.Sprint("MUTANT=", id)).Run()
	if err != nil && ctx.Err() != nil {
		return errTimeout
	}
	return err
}
