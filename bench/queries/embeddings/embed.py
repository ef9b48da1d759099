"""Writes all-MiniLM-L6-v2's embeddings of WordNet's definitions, in a random order. See make.sh."""

import random
import sys
from collections import defaultdict
from pathlib import Path

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

REPOSITORY = "Xenova/all-MiniLM-L6-v2"
COUNT = 102_000
STEP = 3_000


def definitions(folder: Path) -> list[str]:
    """A line of WordNet ends with `| definition; examples`."""
    lines = (line for path in folder.glob("data.*") for line in path.read_text().splitlines())
    texts = sorted({line.split("|")[1].split(";")[0].strip() for line in lines if "|" in line})
    return random.Random(1).sample(texts, COUNT)


def embeddings(session: onnxruntime.InferenceSession, sentences: list[list[int]]) -> numpy.ndarray:
    """Runs sentences with the same number of tokens together, so that none needs padding."""
    by_length = defaultdict(list)
    for at, sentence in enumerate(sentences):
        by_length[len(sentence)].append(at)
    result = numpy.zeros((len(sentences), 384), "<f4")
    for length, positions in by_length.items():
        for group in numpy.array_split(positions, 1 + length * len(positions) // 256):
            ids = numpy.array([sentences[at] for at in group])
            feed = dict(input_ids=ids, attention_mask=ids * 0 + 1, token_type_ids=ids * 0)
            result[group] = session.run(None, feed)[0].mean(axis=1)
    return result / numpy.sqrt((result**2).sum(axis=1))[:, None]


def main(folder: str, target: str) -> None:
    onnxruntime.disable_telemetry_events()
    one_thread = onnxruntime.SessionOptions()
    one_thread.intra_op_num_threads = 1
    weights = hf_hub_download(REPOSITORY, "onnx/model_quantized.onnx")
    session = onnxruntime.InferenceSession(weights, one_thread)
    tokenizer = Tokenizer.from_file(hf_hub_download(REPOSITORY, "tokenizer.json"))
    tokenizer.no_padding()
    texts = definitions(Path(folder))
    with open(target, "wb") as file:
        for first in range(0, COUNT, STEP):
            sentences = [tokenizer.encode(text).ids for text in texts[first : first + STEP]]
            embeddings(session, sentences).tofile(file)
            print(f"{first + STEP} of {COUNT}", flush=True)


main(*sys.argv[1:])
