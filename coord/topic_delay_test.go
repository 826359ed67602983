package coord

import "testing"

func TestDelayTargetRules(t *testing.T) {
	s := replicated(t)
	s.refuses(create("d", 1, "delay.target=missing"), "create that topic")
	s.refuses(create("d", 1, "delay.target=@delays"), "not a valid name")
	s.refuses(create("d", 2, "delay.target=t"), "keep their partition")
	s.refuses(create("d", 1, "delay.target=t", "cleanup.policy=compact"), "compacted")
	s.do(create("d", 1, "delay.target=t"))
	s.refuses(AddPartitions{ID: s.Topic("d").ID, Total: 2}, "keep their partition")
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("delay.target=d")}, "itself")
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("delay.target=t")}, "itself")
}
