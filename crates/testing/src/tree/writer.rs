//! The serializer that builds a [`Tree`].

use std::any::type_name;
use std::fmt::Display;

use serde::ser::{self, Serialize, Serializer};

use super::{Part, Shape, Tree, Unwritable};

pub(super) struct Writer;

type Written<T = Tree> = Result<T, Unwritable>;

macro_rules! leaves {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, value: $type) -> Written {
            Ok(Tree::new(format!("{value:?}"), Shape::Leaf))
        }
    )*};
}

impl Serializer for Writer {
    type Ok = Tree;
    type Error = Unwritable;
    type SerializeSeq = Tree;
    type SerializeTuple = Tree;
    type SerializeTupleStruct = Tree;
    type SerializeTupleVariant = Tree;
    type SerializeMap = Tree;
    type SerializeStruct = Tree;
    type SerializeStructVariant = Tree;

    leaves!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    leaves!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    leaves!(serialize_i128: i128, serialize_u128: u128, serialize_f32: f32, serialize_f64: f64);
    leaves!(serialize_bool: bool, serialize_char: char);
    leaves!(serialize_str: &str, serialize_bytes: &[u8]);

    fn serialize_none(self) -> Written {
        Ok(Tree::new("None", Shape::Leaf))
    }

    fn serialize_unit(self) -> Written {
        Ok(Tree::new("()", Shape::Leaf))
    }

    fn serialize_unit_struct(self, name: &'static str) -> Written {
        Ok(Tree::new(name, Shape::Leaf))
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, name: &'static str) -> Written {
        Ok(Tree::new(name, Shape::Leaf))
    }

    fn serialize_seq(self, _: Option<usize>) -> Written {
        Ok(Tree::new("", Shape::List))
    }

    fn serialize_tuple(self, _: usize) -> Written {
        Ok(Tree::new("", Shape::Tuple))
    }

    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Written {
        Ok(Tree::new(name, Shape::Tuple))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Written {
        Ok(Tree::new(name, Shape::Tuple))
    }

    fn serialize_map(self, _: Option<usize>) -> Written {
        Ok(Tree::new("", Shape::Map))
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Written {
        Ok(Tree::new(name, Shape::Struct))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Written {
        Ok(Tree::new(name, Shape::Struct))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        self.serialize_newtype_struct("Some", value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Written {
        self.serialize_newtype_struct(name, value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Written {
        let mut tree = Tree::new(name, Shape::Tuple);
        tree.push("", value)?;
        Ok(tree)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Written {
        // Serde has no sets, so only the name of the type tells that the order has no meaning.
        let collection = type_name::<I>().split('<').next().unwrap_or_default();
        let is_set = ["HashSet", "HashMap", "BinaryHeap"].iter().any(|it| collection.ends_with(it));
        let mut tree = Tree::new("", if is_set { Shape::Set } else { Shape::List });
        for item in items {
            tree.push("", &item)?;
        }
        if is_set {
            tree.parts.sort_unstable();
        }
        Ok(tree)
    }
}

impl Tree {
    fn new(name: impl Into<String>, shape: Shape) -> Self {
        Self { name: name.into(), shape, parts: Vec::new() }
    }

    fn push<T: Serialize + ?Sized>(&mut self, label: &str, value: &T) -> Written<()> {
        self.parts.push(Part { label: label.to_owned(), value: Self::of(value)? });
        Ok(())
    }
}

macro_rules! compound {
    ($trait:ident, $method:ident($($name:ident)?), $label:expr) => {
        impl ser::$trait for Tree {
            type Ok = Self;
            type Error = Unwritable;

            fn $method<T>(&mut self, $($name: &'static str,)? value: &T) -> Written<()>
            where
                T: Serialize + ?Sized,
            {
                self.push($label, value)
            }

            fn end(self) -> Written {
                Ok(self)
            }
        }
    };
}

compound!(SerializeSeq, serialize_element(), "");
compound!(SerializeTuple, serialize_element(), "");
compound!(SerializeTupleStruct, serialize_field(), "");
compound!(SerializeTupleVariant, serialize_field(), "");
compound!(SerializeStruct, serialize_field(name), name);
compound!(SerializeStructVariant, serialize_field(name), name);

impl ser::SerializeMap for Tree {
    type Ok = Self;
    type Error = Unwritable;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written<()> {
        self.push(&Self::of(key)?.to_string(), &())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written<()> {
        let part = self.parts.last_mut().ok_or_else(|| Unwritable("a key is missing".into()))?;
        part.value = Self::of(value)?;
        Ok(())
    }

    fn end(mut self) -> Written {
        self.parts.sort_unstable();
        Ok(self)
    }
}

impl ser::Error for Unwritable {
    fn custom<T: Display>(message: T) -> Self {
        Self(message.to_string())
    }
}
