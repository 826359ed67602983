// Mutate plants one small fault at a time in a package tree, and reports those that the tree's
// own tests do not notice. It drops each sync, wait and disk error, and each guard on an
// epoch, a term or a commit point.
//
//	go run ./sim/internal/mutate storage repl raft coord
//	go run ./sim/internal/mutate -match 'storage/flush.go' -all storage
//
// No source file changes. An overlay compiles all mutants into the test binaries at once, and an
// environment variable selects one. A first run of each test records the mutants that would
// have made a difference in it, so that a mutant meets only the tests that can kill it.
// A test kills it by failing, by using far more CPU time than without it, or by hanging twice.
//
// The run fails if a mutant survives that testdata/TREE.txt does not list. A list has one
// mutant a line, in groups under a comment that says why they lose and repeat no record.
package main
