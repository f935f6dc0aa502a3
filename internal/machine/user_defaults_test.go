package machine

import (
	"bytes"
	"testing"

	"github.com/coordd/coordd/internal/protocol/version"
)

var billingDefault = UserDefault{HTTP: "billing", NATS: "default", Entry: 7}

func defaultCommand(user string, from, to UserDefault) Command {
	return Command{Kind: KindSetDefault, Body: &SetDefault{User: user, From: from, To: to}}
}

func TestUserDefaultChangesOnlyFromCurrentRecord(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	expect := func(where string, v *View, want UserDefault) {
		t.Helper()
		if got := v.UserDefaults().Of("u"); got != want {
			t.Errorf("Of returned %+v %s, want %+v", got, where, want)
		}
	}
	reports := UserDefault{HTTP: "reports", NATS: "reports"}
	r.entry(FinishCommand(version.V060), secretCommand(1))
	r.entry(defaultCommand("u", UserDefault{}, billingDefault), defaultCommand("u", UserDefault{}, reports))
	earlier := r.m.View()
	r.entry(defaultCommand("u", billingDefault, reports), defaultCommand("a", UserDefault{}, billingDefault))
	expect("in the view after two first records", earlier, billingDefault)
	restored, err := Restore(bytes.NewReader(save(t, r.m.Live())))
	if err != nil {
		t.Fatal(err)
	}
	expect("after a restore", restored.Live(), reports)
}
