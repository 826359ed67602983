package wire

import "testing"

func TestStatusOfALargeMirror(t *testing.T) {
	const n = MaxCount + 1
	status := MirrorStatus{Partitions: make([]MirrorPartition, n), Cut: MirrorCut{Topics: make([]MirrorCutTopic, n)}}
	sent, v := DescribeMirrorsResponse{[]MirrorStatus{status}}, APIDescribeMirrors.MaxVersion()
	var got DescribeMirrorsResponse
	r := NewReader(sent.AppendTo(nil, v))
	got.Decode(r, v)
	if err := r.Finish(); err != nil || len(got.Mirrors[0].Partitions) != n || len(got.Mirrors[0].Cut.Topics) != n {
		t.Errorf("the status did not arrive whole: %v", err)
	}
}
