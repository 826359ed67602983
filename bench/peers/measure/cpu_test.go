package measure

import (
	"testing"
	"testing/fstest"
)

func TestCompilerCPU(t *testing.T) {
	tasks := fstest.MapFS{}
	for id, name := range map[string]string{"1": "java", "20": "C1 CompilerThre", "300": "C2 CompilerThre"} {
		tasks[id+"/comm"] = &fstest.MapFile{Data: []byte(name + "\n")}
		tasks[id+"/schedstat"] = &fstest.MapFile{Data: []byte(id + " 7 7\n")}
	}
	if got, err := compilerCPU(tasks); got != 320 || err != nil {
		t.Errorf("got %v and %v, want 320ns", got, err)
	}
}
