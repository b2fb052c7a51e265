"""Reads CSV. Usage: mount_tensorflow.py MOUNT/PREFIX"""
import sys

import tensorflow as tf

batches = tf.data.Dataset.list_files(f"{sys.argv[1]}/*/*.csv").interleave(
    lambda path: tf.data.experimental.CsvDataset(path, [tf.int64, tf.int64], header=True).batch(10_000),
    num_parallel_calls=tf.data.AUTOTUNE)
amounts = tf.concat([amount for _, amount in batches], 0)
print(len(amounts), int(tf.reduce_sum(amounts)))
