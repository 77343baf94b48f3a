package external;

/**
 * The test needs what a broker in another process cannot give. An Error, so that retry loops do not
 * swallow it.
 */
public class NeedsInternals extends Error {
    public NeedsInternals(String what) {
        super(what);
        Runner.skipReason = what;
    }
}
