package action

import "testing"

func TestTable(t *testing.T) {
	type read struct{ From int }
	type stop struct{}
	table := Table[string]{"read": read{}, "stop": stop{}}
	if body, err := table.Decode(table.Selector(read{7}), []byte(`{"From":7,"Later":1}`)); body != (read{7}) || err != nil {
		t.Errorf("got %v, %v", body, err)
	}
	for selector, text := range map[string]string{"write": `{}`, "read": `[]`} {
		if _, err := table.Decode(selector, []byte(text)); err == nil {
			t.Errorf("%s %s was accepted", selector, text)
		}
	}
}
