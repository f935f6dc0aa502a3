package config

import (
	"github.com/hashicorp/go-hclog"
)

// Tunables are the settings that can change while a node runs.
type Tunables struct {
	LogLevel     string
	PhiThreshold float64
	Metadata     map[string]string // nil keeps the current value
}

// Validate returns an [Error] that names the first invalid setting.
func (t Tunables) Validate() error {
	if err := checkLogLevel(t.LogLevel); err != nil {
		return err
	}
	if err := checkPhi(t.PhiThreshold); err != nil {
		return err
	}
	return checkMetadata(t.Metadata)
}

func checkLogLevel(level string) error {
	if hclog.LevelFromString(level) == hclog.NoLevel {
		return Errorf("log-level", "invalid value %q: must be one of trace, debug, info, warn, error, off", level)
	}
	return nil
}
