import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.zip.GZIPOutputStream;

/**
 * Records what re2j and java.util.regex make of the patterns in pattern_cases.txt and of random ones, for
 * src/base/src/pattern/tests. It needs Java 19 or later, where \b is ASCII like \w:
 *
 *   java -cp target/test-tools/kafka/re2j-1.8.jar tests/vectors/PatternAnswers.java \
 *       tests/vectors/pattern_cases.txt tests/vectors/patterns.tsv.gz 500
 *
 * A line has: section, pattern, the pattern's own subjects, re2j's verdicts, Java's verdicts, Java's replacements.
 * Verdicts are a 0 or 1 for each own and each common subject, or "invalid". The first line has the common subjects.
 * Items of a list end with a comma. Text is escaped as %HEX; throughout.
 */
public class PatternAnswers {
    /** So many subjects also have all matches replaced. */
    static final int REPLACED = 12;
    static final List<String> COMMON = new ArrayList<>(List.of(
        "", "a", "ab", "aab", "abab", "ba b", "aA-b", "a\n", "a\r\nb\n", "e\u0301a", "aaa", "bba",
        "aa", "ba", "bb", "aba", "abb", "baa", "bab", "bbb", "aaaa", "aabb", "AB", "aB", "a b", "a-b", "a\nb", "a\r\n"));
    static final String SINGLE = "bcgzABKSkis019_-.,&^[]{}\\$#:<> \t\n\u000b\f\r\0\u0007\u001b\u001c\u007f\u0085\u00a0\u24d0\u00b5"
        + "\u00e9\u00c9\u00df\u017f\u01c5\u0301\u03a3\u03c3\u03c2\u0416\u0663\u2003\u2028\u20ac\u212a\u4e2d\uff21\ud83d\ude00";
    static final String[] ATOMS = ("a a a a b b b A - . . \\w \\W \\d \\s \\S \\n \\r \\b \\B ^ $ \\A \\z \\Z \\R \\1 \\2 \\x61 "
        + "\\141 \\0141 \\Qa-\\E \\p{Lu} \\PL \\p{Alpha} \\h \\v \u00e9 (?i) (?m) (?s) (?-i) (?x) (?iu) (?d) ] } { #").split(" ");
    static final String[] IN_CLASS = "a b a-b A-Z - ^ ] & && && \\w \\W \\d \\s \\v \\n [ab] [^a] [:alpha:] \\p{Ll} \\Q]\\E k".split(" ");
    static final String[] OPENINGS = "( ( ( ( (?: (?: (?i: (?= (?! (?<= (?<! (?> (?<n>".split(" ");
    static final String[] QUANTIFIERS = "* * + + ? ? *? +? ?? *+ ++ ?+ {2} {0} {1,2} {0,2}? {2,} {,2}".split(" ");

    public static void main(String[] arguments) throws Exception {
        SINGLE.codePoints().forEach(c -> COMMON.add(Character.toString(c)));
        var file = new GZIPOutputStream(Files.newOutputStream(Path.of(arguments[1])));
        try (var out = new PrintStream(file, false, StandardCharsets.UTF_8)) {
            out.println(list(COMMON));
            String section = "";
            for (String line : Files.readAllLines(Path.of(arguments[0]))) {
                if (line.startsWith("== ")) {
                    section = line.substring(3);
                } else if (!line.isEmpty() && !line.startsWith("# ")) {
                    for (String entry : line.split("   +")) {
                        var parts = List.of(entry.split(" ~ ")).stream().map(PatternAnswers::unescaped).toList();
                        out.println(answers(section, parts.get(0), parts.subList(1, parts.size())));
                    }
                }
            }
            var random = new Random(1);
            for (int left = Integer.parseInt(arguments[2]); left > 0; left--) {
                out.println(answers("random", pattern(random, 2), List.of()));
            }
        }
    }

    static String answers(String section, String pattern, List<String> own) {
        var subjects = new ArrayList<>(own);
        subjects.addAll(COMMON);
        String re2 = "invalid", java = "invalid", replaced = "";
        try {
            re2 = verdicts(subjects, com.google.re2j.Pattern.compile(pattern)::matches);
        } catch (com.google.re2j.PatternSyntaxException invalid) {
            // It stays "invalid".
        }
        try {
            var compiled = Pattern.compile(pattern);
            var replacement = new StringBuilder("<$0");
            for (int group = 1; group <= Math.min(compiled.matcher("").groupCount(), 3); group++) {
                replacement.append("|$").append(group);
            }
            var some = subjects.stream().limit(REPLACED);
            replaced = list(some.map(subject -> compiled.matcher(subject).replaceAll(replacement + ">")).toList());
            java = verdicts(subjects, compiled.asMatchPredicate());
        } catch (java.util.regex.PatternSyntaxException invalid) {
            // It stays "invalid".
        }
        return String.join("\t", section, escaped(pattern), list(own), re2, java, replaced);
    }

    static String verdicts(List<String> subjects, Predicate<String> matches) {
        return subjects.stream().map(subject -> matches.test(subject) ? "1" : "0").collect(Collectors.joining());
    }

    static String pattern(Random random, int depth) {
        var text = new StringBuilder();
        for (int left = 1 + random.nextInt(3); left > 0; left--) {
            int kind = random.nextInt(10);
            if (kind < 3 && depth > 0) {
                text.append(pick(random, OPENINGS)).append(pattern(random, depth - 1)).append(')');
            } else if (kind == 3) {
                text.append(random.nextInt(3) == 0 ? "[^" : "[");
                for (int items = 1 + random.nextInt(3); items > 0; items--) {
                    text.append(pick(random, IN_CLASS));
                }
                text.append(']');
            } else {
                text.append(pick(random, ATOMS));
            }
            text.append(random.nextInt(3) == 0 ? pick(random, QUANTIFIERS) : "").append(random.nextInt(7) == 0 ? "|" : "");
        }
        return text.toString();
    }

    static String pick(Random random, String[] choices) {
        return choices[random.nextInt(choices.length)];
    }

    static String list(List<String> items) {
        return items.stream().map(item -> escaped(item) + ",").collect(Collectors.joining());
    }

    static String escaped(String text) {
        return text.codePoints()
            .mapToObj(c -> c < ' ' || c > '~' || c == '%' || c == ',' ? "%%%x;".formatted(c) : Character.toString(c))
            .collect(Collectors.joining());
    }

    static String unescaped(String text) {
        return Pattern.compile("%(\\p{XDigit}+);").matcher(text)
            .replaceAll(found -> Character.toString(Integer.parseInt(found.group(1), 16)));
    }
}
