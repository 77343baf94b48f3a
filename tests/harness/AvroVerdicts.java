import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Reads lines of "READER tab WRITER", and answers each with "VERDICT tab READER tab WRITER" in Avro's own spelling. The
 * verdict is COMPATIBLE, INCOMPATIBLE, or INVALID if a schema is refused.
 */
public class AvroVerdicts {
    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        StringBuilder output = new StringBuilder();
        for (String line; (line = input.readLine()) != null; ) {
            output.append(judge(line.split("\t"))).append('\n');
        }
        System.out.write(output.toString().getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }

    static String judge(String[] texts) {
        Schema reader, writer;
        try {
            reader = new Schema.Parser().parse(texts[0]);
            writer = new Schema.Parser().parse(texts[1]);
        } catch (RuntimeException refusal) {
            return "INVALID\t\t";
        }
        String verdict;
        try {
            verdict = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
        } catch (RuntimeException ambiguousAlias) {
            // Confluent's registry also counts an exception as a refusal.
            verdict = "INCOMPATIBLE";
        }
        return verdict + "\t" + reader + "\t" + writer;
    }
}
