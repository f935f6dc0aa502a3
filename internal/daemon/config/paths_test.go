package config

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/spf13/pflag"
)

func TestResolvePathsCoversEveryPathSetting(t *testing.T) {
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	cfg := NewFlags(set).Config
	namesPath := regexp.MustCompile(`^([\w ]+ )?(file|directory)\b`)
	set.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "string" || !namesPath.MatchString(f.Usage) {
			return
		}
		if err := f.Value.Set("relative"); err != nil {
			t.Fatalf("setting --%s failed: %v", f.Name, err)
		}
		if err := cfg.ResolvePaths(); err != nil || !filepath.IsAbs(f.Value.String()) {
			t.Errorf("ResolvePaths returned %v and left --%s at %s, want an absolute path", err, f.Name, f.Value)
		}
	})
}
