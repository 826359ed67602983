package faultfs

import (
	"reflect"
	"testing"
)

func TestRewrittenJournalKeepsItsState(t *testing.T) {
	name, l := t.TempDir()+"/journal", &journal{files: map[string]*fileState{}}
	if err := l.begin(name); err != nil {
		t.Fatal(err)
	}
	defer func() { l.file.Close() }()
	for _, do := range []step{created, synced, overwritten, failed} {
		l.note(line{Do: do, Name: "a", N: 5, Was: []patch{{1, []byte("x")}}})
	}
	for n := range int64(maxAdded + 10) {
		l.note(line{Do: synced, Name: "b", N: n})
	}
	read, err := openJournal(name)
	if err != nil || l.added > 20 || !reflect.DeepEqual(read.files, l.files) {
		t.Fatalf("%v; %d lines added; read %+v", err, l.added, read)
	}
}
